/**
 * Detects configuration drift. Some settings must match on all nodes of a group, but each node reads them from its own
 * file, so a mismatch would silently change behaviour at the next failover. The leader compares them periodically.
 */
import { isString, recordOf } from '../../../lib/guards.ts'
import type { Log } from '../../../lib/log.ts'
import type { Peers, PeerServices } from '../peers/peers.ts'
import type { Leadership } from '../replication/leadership.ts'
import type { PeriodicTask, Tasks } from '../tasks/tasks.ts'

type Settings = Readonly<Record<string, string>>

export interface ConfigDriftDeps {
  readonly configuration: { readonly groupSettings: Settings }
  readonly leadership: Pick<Leadership, 'isReady'>
  readonly peers: PeerServices & Pick<Peers, 'ids'>
  readonly log: Log
  readonly tasks: Pick<Tasks, 'every'>
}

const isSettings = recordOf(isString)

const METHOD = 'settings'
const TIMEOUT_MS = 5_000
/** Long enough that a rolling change across all nodes finishes before the second check. */
const PERIOD_MS = 120_000

export class ConfigDrift {
  readonly #deps: ConfigDriftDeps
  readonly #task: PeriodicTask
  /** By member: the differences found at the last check, and whether they were logged. */
  #previous: ReadonlyMap<string, { readonly differs: string; readonly isLogged: boolean }> = new Map()

  constructor(deps: ConfigDriftDeps) {
    this.#deps = deps
    deps.peers.handle(METHOD, () => Promise.resolve({ meta: deps.configuration.groupSettings }))
    this.#task = deps.tasks.every({ name: 'configuration-check', periodMs: PERIOD_MS }, () => this.#check())
  }

  close(): void {
    this.#task.close()
  }

  async #check(): Promise<void> {
    const { leadership, peers, log } = this.#deps
    const members = leadership.isReady ? peers.ids : []
    const found = await Promise.all(members.map(async (member) => [member, await this.#differences(member)] as const))
    const previous = this.#previous
    this.#previous = new Map(
      found.flatMap(([member, differs]) => {
        if (differs === '') return []
        const last = previous.get(member)
        const isSame = last?.differs === differs
        if (isSame && !last.isLogged) {
          log.warn(
            { member, differs },
            'group-wide settings differ on a member; its values will take effect if it becomes leader',
          )
        }
        return [[member, { differs, isLogged: isSame }]]
      }),
    )
  }

  /** Describes the differences. Empty if there are none, or if the member is unreachable. */
  async #differences(member: string): Promise<string> {
    const { peers, configuration } = this.#deps
    const response = await peers.sendRequest(member, { method: METHOD, timeoutMs: TIMEOUT_MS }).catch(() => undefined)
    const remote = new Map(Object.entries(isSettings(response?.meta) ? response.meta : {}))
    return Object.entries(configuration.groupSettings)
      .filter(([key, value]) => remote.has(key) && remote.get(key) !== value)
      .map(([key, value]) => `${key} is ${value} on this node and ${String(remote.get(key))} on the member`)
      .join('; ')
  }
}
