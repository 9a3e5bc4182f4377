/** Loads ACL 1.0 files and reloads them when they change. Imported only with `aclEnable=true`. */
import { LineCounter, parseDocument } from 'yaml'
import type { Clock, Timer } from '../../../lib/clock.ts'
import { errorMessage } from '../../../lib/errors.ts'
import type { Log } from '../../../lib/log.ts'
import { invalidOptions } from '../../../lib/options.ts'
import { RETRY_TOPIC_PREFIX } from '../../../message/topic-name.ts'
import { type Credentials, SigningKey } from '../../../net/signing-key.ts'
import { type FileSystem, readFile } from '../../../store/index.ts'
import { type AddressPattern, parseAddressPattern } from './address-patterns.ts'
import { type PlainAccount, PlainAcl, PlainPermission } from './plain-acl.ts'

export interface PlainAclFilesDeps {
  /** Files, and directories that are searched for `.yml` and `.yaml` files. The first definition of an account wins. */
  readonly paths: readonly string[]
  /** Added as an admin account unless the files define it: a slave joins its master with it. */
  readonly innerCredentials?: Credentials | undefined
  readonly fileSystem: FileSystem
  readonly clock: Clock
  readonly log: Log
}

type AclFile = readonly [path: string, text: string]

const POLL_MS = 1_000
/** Bounds the recursion if symbolic links form a cycle. */
const DEPTH_MAX = 8
/** RocketMQ AclConstants: keys must be longer than 6 characters. */
const KEY_LENGTH_MIN = 7

export class PlainAclFiles {
  /** The last version that was valid. */
  current: PlainAcl
  readonly #deps: PlainAclFilesDeps
  #timer: Timer | undefined
  #loaded: string
  #lastError = ''

  /** @throws `OPTIONS_INVALID` if the files are missing, unreadable or invalid. The message never quotes a secret. */
  static async open(deps: PlainAclFilesDeps): Promise<PlainAclFiles> {
    try {
      return new PlainAclFiles(deps, await readAll(deps.fileSystem, deps.paths))
    } catch (error) {
      throw invalidOptions([`aclEnable=true, but the ACL cannot be loaded: ${errorMessage(error)}`])
    }
  }

  private constructor(deps: PlainAclFilesDeps, files: readonly AclFile[]) {
    this.#deps = deps
    this.current = compile(files, deps)
    this.#loaded = JSON.stringify(files)
    this.#schedule()
  }

  close(): void {
    this.#timer?.cancel()
    this.#timer = undefined
  }

  /** Polls the contents: file watchers miss replaced symbolic links (Kubernetes) and network file systems. */
  #schedule(): void {
    this.#timer = this.#deps.clock.after(POLL_MS, () => {
      void this.reload().then(() => this.#timer !== undefined && this.#schedule())
    })
  }

  /** Never rejects: an error is logged once, and the last valid version stays in force. */
  async reload(): Promise<void> {
    const { fileSystem, paths, log } = this.#deps
    try {
      const files = await readAll(fileSystem, paths)
      const contents = JSON.stringify(files)
      if (contents === this.#loaded) return
      this.#loaded = contents
      this.current = compile(files, this.#deps)
      this.#lastError = ''
      log.info({ files: files.map(([path]) => path) }, 'reloaded the ACL')
    } catch (error) {
      const reason = errorMessage(error)
      if (reason !== this.#lastError) {
        log.error({ reason }, 'cannot reload the ACL: the previous version stays in force')
      }
      this.#lastError = reason
    }
  }
}

async function readAll(fileSystem: FileSystem, paths: readonly string[], depth = 0): Promise<AclFile[]> {
  const files: AclFile[] = []
  for (const path of paths) {
    const stats = await fileSystem.stat(path)
    if (stats === undefined || depth > DEPTH_MAX) continue
    if (stats.isDirectory) {
      const names = (await fileSystem.readdir(path)).filter((name) => !name.startsWith('.'))
      const children = names.map((name) => `${path}/${name}`)
      files.push(...(await readAll(fileSystem, children, depth + 1)))
    } else if (depth === 0 || /\.ya?ml$/.test(path)) {
      files.push([path, (await readFile(fileSystem, path))?.toString() ?? ''])
    }
  }
  return files
}

function compile(files: readonly AclFile[], { paths, innerCredentials, log }: PlainAclFilesDeps): PlainAcl {
  if (files.length === 0) throw new Error(`no ACL file at ${paths.join(' or ')}; create it, or set aclFile`)
  const allowlist: AddressPattern[] = []
  const accounts = new Map<string, PlainAccount>()
  for (const [path, text] of files) {
    const warn = (problem: string): void => log.warn({ file: path }, problem)
    try {
      const root = mappingOf(parseYaml(text), 'the document')
      allowlist.push(...listOf(root, 'globalWhiteRemoteAddresses').map((item) => patternOf(textOf(item, 'an address'))))
      for (const [at, item] of listOf(root, 'accounts').entries()) {
        const [accessKey, account] = accountOf(mappingOf(item, `account ${at + 1}`), at + 1, warn)
        if (accounts.has(accessKey)) warn(`account ${accessKey} is defined twice: the first definition is used`)
        else accounts.set(accessKey, account)
      }
    } catch (error) {
      throw new Error(`${path}: ${errorMessage(error)}`, { cause: error })
    }
  }
  if (accounts.size === 0 && allowlist.length === 0) {
    throw new Error(`${files.map(([path]) => path).join(', ')}: no accounts and no globalWhiteRemoteAddresses`)
  }
  if (innerCredentials !== undefined && !accounts.has(innerCredentials.accessKey)) {
    accounts.set(innerCredentials.accessKey, {
      key: new SigningKey(innerCredentials.secretKey),
      isAdmin: true,
      allowlist: () => false,
      defaultTopicPermission: 0,
      defaultGroupPermission: 0,
      permissions: new Map(),
    })
  }
  return new PlainAcl(allowlist, accounts)
}

/**
 * Every scalar stays a string, so that a numeric secret keeps its digits. The parser's own messages may quote secrets.
 */
function parseYaml(text: string): unknown {
  const lineCounter = new LineCounter()
  const options = { schema: 'failsafe', merge: true, uniqueKeys: false, logLevel: 'error', lineCounter } as const
  const document = parseDocument(text, options)
  const [error] = document.errors
  if (error !== undefined) {
    throw new Error(`invalid YAML in line ${lineCounter.linePos(error.pos[0]).line} (${error.code})`)
  }
  try {
    return document.toJS()
  } catch {
    throw new Error('invalid YAML alias; quote values that begin with "*"')
  }
}

function accountOf(fields: Mapping, position: number, warn: (problem: string) => void): [string, PlainAccount] {
  const text = (name: string): string => textOf(fields.get(name), `${name} of account ${position}`)
  const accessKey = text('accessKey')
  const secretKey = text('secretKey')
  if (accessKey.length < KEY_LENGTH_MIN || secretKey.length < KEY_LENGTH_MIN) {
    throw new Error(`accessKey and secretKey of account ${position} must have at least ${KEY_LENGTH_MIN} characters`)
  }
  const admin = text('admin')
  if (!/^(true|yes|on|1|false|no|off|0|)$/i.test(admin)) throw new Error(`admin of ${accessKey} must be true or false`)
  const permissionOf = (word: string): number => {
    const permission = PERMISSIONS.get(word.trim())
    if (permission === undefined) warn(`account ${accessKey}: unknown permission ${word.trim()} is treated as DENY`)
    return permission ?? 0
  }
  const entries = (name: string, prefix: string): (readonly [string, number])[] =>
    listOf(fields, name).map((item) => {
      const entry = textOf(item, `an entry in ${name} of ${accessKey}`)
      const [, resource, word] = /^([^=]+)=([^=]+)$/.exec(entry) ?? []
      if (resource !== undefined && word !== undefined) return [prefix + resource.trim(), permissionOf(word)]
      throw new Error(`${name} of ${accessKey}: ${JSON.stringify(entry)} must be name=PUB, SUB, PUB|SUB or DENY`)
    })
  const account = {
    key: new SigningKey(secretKey),
    isAdmin: /^(true|yes|on|1)$/i.test(admin),
    allowlist: patternOf(text('whiteRemoteAddress')),
    defaultTopicPermission: permissionOf(text('defaultTopicPerm')),
    defaultGroupPermission: permissionOf(text('defaultGroupPerm')),
    permissions: new Map([...entries('groupPerms', RETRY_TOPIC_PREFIX), ...entries('topicPerms', '')]),
  }
  return [accessKey, account]
}

const { PUB, SUB } = PlainPermission
const PERMISSIONS = new Map(Object.entries({ '': 0, DENY: 0, PUB, SUB, 'PUB|SUB': PUB | SUB, 'SUB|PUB': PUB | SUB }))

function patternOf(text: string): AddressPattern {
  const pattern = parseAddressPattern(text)
  if (pattern !== undefined) return pattern
  throw new Error(`${JSON.stringify(text)} is not an address pattern such as 10.0.0.1, 10.0.0.* or 10.0.0.1-9`)
}

type Mapping = ReadonlyMap<string, unknown>

const isNull = (value: unknown): boolean => [undefined, null, '', '~', 'null'].some((form) => form === value)

function mappingOf(value: unknown, what: string): Mapping {
  if (isNull(value)) return new Map()
  if (typeof value === 'object' && value !== null && !Array.isArray(value)) return new Map(Object.entries(value))
  throw new Error(`${what} must be a mapping`)
}

function listOf(fields: Mapping, name: string): readonly unknown[] {
  const value = fields.get(name)
  if (isNull(value)) return []
  if (Array.isArray(value)) return value
  throw new Error(`${name} must be a list`)
}

function textOf(value: unknown, what: string): string {
  if (isNull(value)) return ''
  if (typeof value === 'string') return value
  throw new Error(`${what} must be a single value`)
}
