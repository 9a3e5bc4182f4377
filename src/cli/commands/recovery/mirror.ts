import { readFileSync } from 'node:fs'
import type { Command } from 'commander'
import { type GroupMirror, MirrorAdmin, type MirrorListing } from '../../../client/admin/migration/mirrors.ts'
import type { ImportResult } from '../../../client/admin/migration/import-result.ts'
import { TableImport } from '../../../client/admin/migration/table-import.ts'
import { exportUsers } from '../../../client/admin/migration/user-transfer.ts'
import { AdminConnection } from '../../../client/admin/base/connection.ts'
import { clientErrors } from '../../../client/core/errors.ts'
import {
  carriedText,
  isMirrorName,
  isTopicPattern,
  matchesPattern,
  type SourceAccess,
  uncopiedTopics,
} from '../../../domain/contracts/mirrors.ts'
import { sleep } from '../../../lib/clock.ts'
import { errorMessage } from '../../../lib/errors.ts'
import { LIST_SEPARATOR, splitList } from '../../../lib/typed-text.ts'
import { type FindingKind, findingText, MIRROR_FINDINGS } from '../../../domain/migration-findings.ts'
import { type Setting, settingsArgument, usageError } from '../../support/arguments.ts'
import {
  clientCommand,
  type ClientFlags,
  type ClientIo,
  formatTable,
  pluralize,
  print,
  printJson,
  printStatus,
  processIo,
  reportChange,
  withConnection,
} from '../../support/client-io.ts'
import { isTerminal, promptSecrets, readSecret } from '../../support/secret-input.ts'
import { acceptOption } from './accept-option.ts'
import { gapNotice, groupsBeforeGap } from './gap-notice.ts'
import { checkImported, summary } from './metadata-import.ts'
import { brokerOption } from '../../support/broker-option.ts'
import { confirm, type ConfirmFlags, confirming } from '../../support/confirm.ts'

interface MirrorFlags extends ClientFlags, ConfirmFlags {
  readonly broker?: string
  readonly cluster?: string
  readonly accept?: readonly FindingKind[]
}

interface CreateFlags extends MirrorFlags {
  readonly from: string
  readonly topics: string
  readonly map?: readonly Setting[]
  readonly adopt?: boolean
  readonly copyUsers?: boolean
  readonly sourceUser?: string
  readonly sourcePasswordFile?: string
  readonly sourceTls?: boolean
  readonly sourceCa?: string
  readonly sourceCert?: string
  readonly sourceKey?: string
  readonly sourceServername?: string
  readonly sourceInsecure?: boolean
}

interface ChangeFlags extends MirrorFlags {
  readonly force?: boolean
  readonly topic?: string
}

const POLL_MS = 100

export function register(program: Command, io: ClientIo = processIo()): void {
  const mirror = program.command('mirror').description('copy topics from another cluster, and promote the copy')
  const command = (usage: string, description: string): Command =>
    clientCommand(mirror, usage, description).option('--cluster <name>', 'limit to this cluster')
  const inGroups = (usage: string, description: string): Command =>
    command(usage, description).addOption(brokerOption())
  const action = (run: typeof promote) => (name: string, flags: ChangeFlags) =>
    withMirrors(flags, io, (mirrors) => run(mirrors, name, flags, io))

  const define = (verb: 'create' | 'set', description: string): Command =>
    command(`${verb} <name>`, description)
      .requiredOption(
        '--from <addresses>',
        'name servers of the source (host:port;host:port), as the brokers reach them',
      )
      .requiredOption('-t, --topics <names>', 'comma-separated names, or prefixes such as orders*; * selects all')
      .option(
        '--map <source=group>',
        'copy this broker of the source into a group of another name; repeatable',
        settingsArgument,
      )
      .option('--adopt', 'take over topics that already have messages here: they become read-only and are continued')
      .option('--copy-users', 'also copy the users and ACLs of the source, once; this command must be able to reach it')
      .addOption(acceptOption(MIRROR_FINDINGS))
      .option('--source-user <name>', 'an administrator of the source')
      .option('--source-password-file <file>', 'that user’s password, or - for standard input; default: a prompt')
      .option('--source-tls', 'connect to the source with TLS; implied by the options below')
      .option('--source-ca <file>', 'the CA of the source; default: the built-in CAs')
      .option('--source-cert <file>', 'a client certificate for the source')
      .option('--source-key <file>', 'its unencrypted key')
      .option('--source-servername <name>', 'the name to verify in the source’s certificates; default: each address')
      .option('--source-insecure', 'do not verify the source’s certificates')
      .action((name: string, flags: CreateFlags, self: Command) => defineMirror(verb, name, flags, self, io))
  define('create', 'start copying topics into this cluster')
  define('set', 'replace the source, topics and credentials of a mirror; takes all options again')

  inGroups('status [name]', 'show the lag and the problems of mirrors; exits with 1 if there are problems')
    .alias('list')
    .action((name: string | undefined, flags: MirrorFlags) =>
      withMirrors(flags, io, async (mirrors) => showStatus(await mirrors.list(name), name, flags, io)),
    )

  confirming(inGroups('promote <name>', 'fence the source, copy the rest, and open the topics here for writes'))
    .addOption(acceptOption(MIRROR_FINDINGS))
    .option('--force', 'promote even if the source is lost or something cannot be transferred')
    .action(action(promote))

  inGroups('cancel <name>', 'cancel a promotion that has not completed, and reopen the source').action(action(cancel))

  confirming(inGroups('resync <name>', 'discard the copies of queues that differ from the source, and copy them again'))
    .option('-t, --topic <topic>', 'limit to this topic')
    .action(action(resync))

  confirming(
    inGroups('delete <name>', 'stop copying without touching the source; the topics stay, and accept writes'),
  ).action(action(remove))

  inGroups('unfence <name>', 'in a source: reopen the topics that the promotion of this mirror has closed').action(
    action(unfence),
  )
}

const withMirrors = <Result>(flags: MirrorFlags, io: ClientIo, use: (mirrors: MirrorAdmin) => Promise<Result>) =>
  withConnection(flags, io, (connection) => use(new MirrorAdmin(connection, flags)))

async function defineMirror(verb: 'create' | 'set', name: string, flags: CreateFlags, self: Command, io: ClientIo) {
  const topics = flags.topics.split(LIST_SEPARATOR).map((topic) => topic.trim())
  const invalid = topics.filter((topic) => !isTopicPattern(topic)).at(0)
  if (!isMirrorName(name)) usageError(self, 'the name of a mirror has up to 64 letters, digits, - and _')
  if (invalid !== undefined) {
    usageError(self, `${JSON.stringify(invalid)} is neither a topic nor a prefix followed by *`)
  }
  const source = await sourceOf(flags, self, io)
  const options = { name, source, topics, groups: Object.fromEntries(flags.map ?? []), adopts: flags.adopt }
  const { copies, unmatched, findings } = await withMirrors(flags, io, async (mirrors) => {
    if (verb === 'create' && (await mirrors.list(name)).mirrors.length > 0) {
      throw clientErrors.create(
        'CLIENT_EXISTS',
        `mirror ${name} already exists; to change it, repeat this command with "set" in place of "create"`,
      )
    }
    return mirrors.create({ ...options, accepted: flags.accept, mustExist: verb === 'set' })
  })
  if (flags.copyUsers === true) await copyUsers(source, copies, flags, io)
  for (const finding of findings) {
    if (finding.kind !== 'users' || flags.copyUsers !== true) {
      printStatus(io, `warning: this will block the promotion: ${findingText(finding)}`)
    }
  }
  for (const pattern of unmatched) printStatus(io, `warning: no topic of the source matches ${pattern} yet`)
  const pairs = copies.map(({ broker, sourceBroker }) => `${sourceBroker} into ${broker}`).join(', ')
  await reportChange(io, flags, `mirror ${name} copies ${pairs}; follow it with: raftmq mirror status`, {
    command: `mirror ${verb}`,
    name,
    copies,
  })
}

async function promote(mirrors: MirrorAdmin, name: string, flags: ChangeFlags, io: ClientIo): Promise<void> {
  const { dryRun = false, force = false } = flags
  // A forced promotion does not wait for a rehearsal with a source that may be lost.
  const obstacles = force && !dryRun ? [] : await mirrors.obstacles(name, flags.accept)
  if (obstacles.length > 0) throw blocked(name, obstacles)
  const preview = async () => {
    const brokers = (await mirrors.parts(name)).map(({ broker }) => broker).join(', ')
    const state =
      force && !dryRun ? `whatever ${name} has not copied would be lost` : `nothing blocks the promotion of ${name}`
    return {
      plan: [state, `would fence the source, and open the topics for writes on ${brokers}`],
      name,
      obstacles,
    }
  }
  if (!(await confirm(io, flags, { command: 'mirror promote', preview }))) return
  const ended = await untilSettled(mirrors, name, await mirrors.promote(name, force), io)
  const promoted = ended.filter(({ phase }) => phase === 'promoted')
  if (flags.json === true) await printJson(io, { command: 'mirror promote', name, mirrors: ended })
  else for (const one of promoted) await print(io, promotionText(one))
  for (const one of promoted) await noteGap(one, flags, io)
  const refusals = ended.flatMap(({ broker, phase, promotion }) =>
    phase === 'promoted' ? [] : (promotion?.obstacles ?? []).map((obstacle) => `${broker}: ${obstacle}`),
  )
  if (promoted.length < ended.length) throw blocked(name, refusals)
  if (flags.json !== true) printStatus(io, `${name} is promoted; point your applications at this cluster`)
}

async function noteGap({ broker, topics, promotion, progress }: GroupMirror, flags: MirrorFlags, io: ClientIo) {
  const uncopied = uncopiedTopics(promotion, progress)
  const patterns = uncopied === 'all' ? topics : uncopied
  if (patterns.length === 0) return
  const hasGap = (topic: string): boolean => patterns.some((pattern) => matchesPattern(pattern, topic))
  const groups = await withConnection(flags, io, (connection) => groupsBeforeGap(connection, broker, hasGap))
  printStatus(io, gapNotice(`the queues of ${patterns.join(', ')} in ${broker}`, groups))
}

async function resync(mirrors: MirrorAdmin, name: string, flags: ChangeFlags, io: ClientIo): Promise<void> {
  const run = async (isDryRun: boolean) => {
    const { queues, messages } = await mirrors.resync(name, { topic: flags.topic, isDryRun })
    const what = `${pluralize(messages, 'message')} in ${pluralize(queues, 'queue')}`
    const outcome = isDryRun ? `would discard ${what}; save what you need first` : `discarded ${what}`
    const result = { command: 'mirror resync', name, isDryRun, queues, messages }
    return { line: queues === 0 ? 'no queue has stopped' : outcome, result }
  }
  const preview = () => run(true).then(({ line, result }) => ({ plan: [line], ...result }))
  if (!(await confirm(io, flags, { command: 'mirror resync', preview }))) return
  const { line, result } = await run(false)
  await reportChange(io, flags, line, result)
}

async function remove(mirrors: MirrorAdmin, name: string, flags: ChangeFlags, io: ClientIo): Promise<void> {
  const preview = async () => {
    const parts = (await mirrors.parts(name)).map(({ broker, phase }) => `${broker} (${phase})`)
    return {
      plan: [`would delete mirror ${name} on ${parts.join(', ')}; its topics stay, and accept writes`],
      name,
    }
  }
  if (!(await confirm(io, flags, { command: 'mirror delete', preview }))) return
  for (const { broker, phase } of await mirrors.delete(name)) {
    if (phase === 'cancelling') {
      printStatus(io, `warning: the source of ${broker} may still be fenced; see docs/operations/mirroring.md`)
    }
  }
  await reportChange(io, flags, `deleted mirror ${name}`, { command: 'mirror delete', name })
}

async function cancel(mirrors: MirrorAdmin, name: string, flags: ChangeFlags, io: ClientIo): Promise<void> {
  await untilSettled(mirrors, name, await mirrors.cancel(name), io)
  await reportChange(io, flags, `${name} is copying, and its source is open`, { command: 'mirror cancel', name })
}

async function unfence(mirrors: MirrorAdmin, name: string, flags: ChangeFlags, io: ClientIo): Promise<void> {
  const topicCount = await mirrors.unfence(name)
  if (topicCount === 0) {
    throw clientErrors.create('CLIENT_REJECTED', `mirror ${name} has fenced no topic of this cluster`)
  }
  await reportChange(io, flags, `reopened the topics that ${name} had fenced`, {
    command: 'mirror unfence',
    name,
    topicCount,
  })
}

async function sourceOf(flags: CreateFlags, command: Command, io: ClientIo): Promise<SourceAccess> {
  const {
    sourceUser: accessKey,
    sourcePasswordFile: passwordFile,
    sourceServername: servername,
    sourceInsecure,
  } = flags
  if (accessKey === undefined && passwordFile !== undefined) {
    usageError(command, '--source-password-file needs --source-user')
  }
  if (accessKey !== undefined && passwordFile === undefined && !isTerminal(io)) {
    usageError(command, '--source-user needs --source-password-file')
  }
  const [ca, cert, key] = [flags.sourceCa, flags.sourceCert, flags.sourceKey].map((path) =>
    path === undefined ? undefined : readFileSync(path, 'utf8'),
  )
  const isTls = [flags.sourceTls, ca, cert, key, servername, sourceInsecure].some((value) => value !== undefined)
  const source = {
    namesrvs: splitList(flags.from),
    tls: isTls ? { ca, cert, key, servername, rejectUnauthorized: sourceInsecure !== true } : undefined,
  }
  if (accessKey === undefined) return source
  const [secretKey = ''] =
    passwordFile === undefined
      ? await promptSecrets([`Password for ${accessKey} in the source: `], io)
      : [await readSecret(passwordFile, io)]
  return { ...source, credentials: { accessKey, secretKey } }
}

/** Each RocketMQ broker has its own users, so every one that is mirrored is read. */
async function copyUsers(
  { namesrvs, credentials, tls }: SourceAccess,
  copies: readonly { readonly broker: string; readonly sourceBroker: string }[],
  flags: MirrorFlags,
  io: ClientIo,
): Promise<void> {
  using source = new AdminConnection({ namesrv: namesrvs.join(';'), ...credentials, tls, clock: io.clock })
  const rows: ImportResult[] = []
  try {
    await withConnection(flags, io, async (connection) => {
      for (const { broker, sourceBroker } of copies) {
        const file = await exportUsers(source, sourceBroker)
        for await (const row of new TableImport(connection).into(broker, [file])) rows.push(row)
      }
    })
    checkImported(rows)
  } catch (error) {
    throw clientErrors.create(
      'CLIENT_REJECTED',
      `the mirror is copying, but its users are not copied: ${errorMessage(error)}`,
      error,
    )
  }
  printStatus(io, `users and ACLs: ${summary(rows)}`)
}

const listed = (lines: readonly string[]): string => lines.map((line) => `  ${line}\n`).join('')

const blocked = (name: string, obstacles: readonly string[]): Error =>
  clientErrors.create(
    'CLIENT_REJECTED',
    `the promotion of ${name} is blocked:\n${listed(obstacles)}resolve this, or accept the loss with --force`,
  )

/** Waits until the mirror is promoted or copying in every one of `brokers`. Continues through elections. */
async function untilSettled(
  mirrors: MirrorAdmin,
  name: string,
  brokers: readonly string[],
  io: ClientIo,
): Promise<GroupMirror[]> {
  for (let last = ''; ; await sleep(io.clock, POLL_MS)) {
    const listing = await mirrors.list(name).catch(() => undefined)
    const parts = listing?.mirrors.filter(({ broker }) => brokers.includes(broker)) ?? []
    if (listing?.unavailable.length === 0 && parts.length < brokers.length) {
      throw clientErrors.create('CLIENT_REJECTED', `mirror ${name} has been deleted`)
    }
    if (parts.length === brokers.length && parts.every(({ phase }) => phase === 'promoted' || phase === 'copying')) {
      return parts
    }
    const states = brokers.map((broker) => {
      const part = parts.find((one) => one.broker === broker)
      const problem = part?.progress.problems.find(({ kind }) => kind === 'unreachable' || kind === 'failing')
      return `${broker}: ${part?.phase ?? 'no response'}${problem === undefined || part?.phase === 'promoted' ? '' : ` (${problem.message})`}`
    })
    if (states.join() !== last) printStatus(io, states.join(', '))
    last = states.join()
  }
}

const secondsOf = (ms: number): string => `${(ms / 1_000).toFixed(1)} s`

function promotionText({ broker, promotion, progress }: GroupMirror): string {
  const { atMs = 0, isComplete = false, carried, obstacles = [] } = promotion ?? {}
  const lines = obstacles.map((obstacle) => `forced although ${obstacle}`)
  if (carried !== undefined) lines.push(`transferred: ${carriedText(carried)}`)
  if (!isComplete || progress.lagMessages > 0) {
    lines.push(
      `not copied from the queues of the source: ${pluralize(progress.lagMessages, 'message')}${isComplete ? '' : ', and whatever it accepted later'}`,
      ...progress.behind.map(
        ({ topic, queueId, end, sourceEnd }) =>
          `  queue ${queueId} of ${topic} ends at ${end} here and at ${sourceEnd} in the source`,
      ),
    )
  }
  if (!isComplete) {
    const { contactAtMs, lagMs } = progress
    lines.push(
      contactAtMs === undefined
        ? 'no contact with the source is on record, so it is unknown how much of it the copy has'
        : `last contact with the source: ${new Date(contactAtMs).toISOString()}; the copy is complete up to ${new Date(Math.min(contactAtMs, atMs - lagMs)).toISOString()}`,
      'consumer offsets are limited to the ends of the queues here',
      'the source may not be fenced: keep applications away from it if it returns',
    )
  }
  return `${broker}: promoted at ${new Date(atMs).toISOString()}\n${listed(lines)}`
}

async function showStatus(
  { mirrors, fences, unavailable }: MirrorListing,
  name: string | undefined,
  flags: MirrorFlags,
  io: ClientIo,
) {
  const problems = [
    ...unavailable.map(({ broker, error }) => `${broker} cannot be asked: ${errorMessage(error)}`),
    ...mirrors.flatMap(({ name: of, broker, phase, progress: { problems: first, problemCount } }) =>
      phase === 'promoted'
        ? []
        : [
            ...first.map(({ message }) => message),
            ...(problemCount > first.length ? [`${problemCount - first.length} more problems`] : []),
          ].map((message) => `${of} in ${broker}: ${message}`),
    ),
  ]
  if (flags.json === true) {
    await printJson(io, { mirrors, fences, unavailable: unavailable.map(({ broker }) => broker) })
  } else {
    const rows = mirrors.map(({ name: of, broker, namesrvs, sourceBroker, phase, progress }) => {
      const lag = phase === 'promoted' ? ['-', '-'] : [progress.lagMessages, secondsOf(progress.lagMs)]
      return [of, broker, `${sourceBroker} at ${namesrvs.join(';')}`, phase, progress.topicCount, ...lag]
    })
    if (rows.length > 0) {
      await print(io, formatTable(['MIRROR', 'GROUP', 'SOURCE', 'PHASE', 'TOPICS', 'LAG', 'BEHIND BY'], rows))
    } else if (name === undefined) printStatus(io, 'this cluster has no mirrors')
    for (const one of mirrors) if (one.phase === 'promoted') await print(io, `${one.name} in ${promotionText(one)}`)
    for (const { name: of, broker, topicCount, topics } of fences) {
      await print(
        io,
        `${broker}: the promotion of mirror ${of} has fenced ${pluralize(topicCount, 'topic')}: ${topics.join(', ')}${topicCount > topics.length ? ', …' : ''}\n`,
      )
    }
  }
  if (problems.length > 0) {
    throw clientErrors.create('CLIENT_REJECTED', `mirrors have problems:\n${listed(problems).trimEnd()}`)
  }
  if (name !== undefined && mirrors.length + fences.length === 0) {
    throw clientErrors.create('CLIENT_REJECTED', `there is no mirror ${name}`)
  }
}
