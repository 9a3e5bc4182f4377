/** Exchanges the settings of the members' configuration files. */
import { isString, recordOf } from '../../../lib/guards.ts'
import type { Base } from '../base/base.ts'
import { type FileSetting, isValidSetting } from '../config/live-configuration.ts'

export interface MemberFilesDeps extends Base {
  readonly changed: () => void
}

/** The peer RPC that exchanges settings. The request and the response each have their sender's value of each key. */
const METHOD = 'settings'
/** An extra entry of a report, which lists the keys that the file omits. */
const DEFAULTS = 'defaults'
const isReport = recordOf(isString)

const TIMEOUT_MS = 5_000
const REFRESH_MS = 30_000

export class MemberFiles {
  readonly #deps: MemberFilesDeps
  /** The file of a member that is down still counts. */
  readonly #files = new Map<string, ReadonlyMap<string, FileSetting>>()
  /** When each member is asked again; Infinity while a request is in flight. */
  readonly #dueMs = new Map<string, number>()

  constructor(deps: MemberFilesDeps) {
    this.#deps = deps
    deps.peers.handle(METHOD, (from, report) => {
      this.#record(from, report)
      return Promise.resolve({ meta: this.#report() })
    })
    deps.peers.onOpened((peer) => this.#ask(peer))
  }

  /** By member, except this node. */
  get all(): ReadonlyMap<string, ReadonlyMap<string, FileSetting>> {
    return this.#files
  }

  /** Asks the members that have not answered recently, or all of them. */
  refresh(isForced = false): void {
    const { peers, clock } = this.#deps
    const { ids } = peers
    for (const known of [this.#files, this.#dueMs]) {
      for (const id of known.keys()) if (!ids.includes(id)) known.delete(id)
    }
    for (const id of ids) if (isForced || (this.#dueMs.get(id) ?? 0) <= clock.monotonicMs()) this.#ask(id)
  }

  #ask(peer: string): void {
    const { peers, clock } = this.#deps
    this.#dueMs.set(peer, Infinity)
    peers.request(peer, { method: METHOD, meta: this.#report(), timeoutMs: TIMEOUT_MS }, (_error, response) => {
      this.#dueMs.set(peer, response === undefined ? 0 : clock.monotonicMs() + REFRESH_MS)
      this.#record(peer, response?.meta)
    })
  }

  #report(): Readonly<Record<string, string>> {
    const file = [...this.#deps.configuration.file]
    const defaults = file.flatMap(([key, { isDefault }]) => (isDefault ? key : [])).join(' ')
    return Object.fromEntries([...file.map(([key, { value }]) => [key, value]), [DEFAULTS, defaults]])
  }

  #record(peer: string, report: unknown): void {
    if (!isReport(report)) return
    const defaults = new Set(report[DEFAULTS]?.split(' '))
    const file = new Map<string, FileSetting>()
    for (const key of this.#deps.configuration.file.keys()) {
      const value = report[key]
      if (value !== undefined && isValidSetting(key, value)) file.set(key, { value, isDefault: defaults.has(key) })
    }
    this.#files.set(peer, file)
    this.#deps.changed()
  }
}
