/**
 * Some settings must be the same on all nodes of a group, and each node has them from a file of its own: where one differs, or was
 * changed on the leader alone, other ones count after the next failover, and nobody would know why. The leader compares them.
 */
import type { Clock, Timer } from '../../lib/clock.ts'
import { isString, recordOf } from '../../lib/guards.ts'
import type { Log } from '../../lib/log.ts'
import type { Peers, PeerServices } from '../peers/peers.ts'
import type { Leadership } from '../replication/leadership.ts'

type Settings = Readonly<Record<string, string>>

export interface ConfigDriftDeps {
  readonly configuration: { readonly groupSettings: Settings }
  readonly leadership: Pick<Leadership, 'isReady'>
  readonly peers: PeerServices & Pick<Peers, 'ids'>
  readonly clock: Pick<Clock, 'every'>
  readonly log: Log
}

const isSettings = recordOf(isString)

const METHOD = 'settings'
const TIMEOUT_MS = 5_000
/** Who changes them on all nodes, one after the other, is done before the second look. */
const PERIOD_MS = 120_000

export class ConfigDrift {
  readonly #deps: ConfigDriftDeps
  readonly #timer: Timer
  /** What differed at the last look, by member, and whether that was told. */
  #before: ReadonlyMap<string, { readonly differs: string; readonly isTold: boolean }> = new Map()

  constructor(deps: ConfigDriftDeps) {
    this.#deps = deps
    deps.peers.handle(METHOD, () => Promise.resolve({ meta: deps.configuration.groupSettings }))
    this.#timer = deps.clock.every(PERIOD_MS, () => void this.#look())
  }

  close(): void {
    this.#timer.cancel()
  }

  async #look(): Promise<void> {
    const { leadership, peers, log } = this.#deps
    const members = leadership.isReady ? peers.ids : []
    const found = await Promise.all(members.map(async (member) => [member, await this.#differs(member)] as const))
    const before = this.#before
    this.#before = new Map(
      found.flatMap(([member, differs]) => {
        if (differs === '') return []
        const last = before.get(member)
        const isSame = last?.differs === differs
        if (isSame && !last.isTold) {
          log.warn(
            { member, differs },
            'settings that must be the same on all nodes of a group are not: once this member leads, its own count',
          )
        }
        return [[member, { differs, isTold: isSame }]]
      }),
    )
  }

  /** Empty where nothing does, and for who does not answer: it is away, or of the version before. */
  async #differs(member: string): Promise<string> {
    const { peers, configuration } = this.#deps
    const answer = await peers.ask(member, { method: METHOD, timeoutMs: TIMEOUT_MS }).catch(() => undefined)
    const there = new Map(Object.entries(isSettings(answer?.meta) ? answer.meta : {}))
    return Object.entries(configuration.groupSettings)
      .filter(([key, value]) => there.has(key) && there.get(key) !== value)
      .map(([key, value]) => `${key} is ${value} here and ${String(there.get(key))} there`)
      .join('; ')
  }
}
