/**
 * When the group acknowledges a send: a replicated table of one row, so that all nodes have the same answer, from the
 * same place in the log on. The files of the nodes give the first value only.
 */
import { assert } from '../../lib/assert.ts'
import type { Command, ReplicatedTable } from '../common/ports.ts'
import type { Mode, Promptness } from '../config/mode.ts'

const TABLE = 'mode'
const keys = ['flush', 'replication'] as const satisfies readonly (keyof Mode)[]

/**
 * | op | arguments | effect |
 * | --- | --- | --- |
 * | `form` | flush, replication | the mode of a group that has none yet |
 * | `set` | flush or null, replication or null | changes what is not null |
 */
export class GroupMode implements ReplicatedTable {
  readonly name = TABLE
  readonly #replicated: () => void
  #mode: Mode | undefined
  #isChanged = false

  /** `replicated`: the entry that is being applied asks for sync replication (`asksForReplication`). */
  constructor(replicated: () => void = () => undefined) {
    this.#replicated = replicated
  }

  /** Undefined until the first leader has formed the group. */
  get current(): Mode | undefined {
    return this.#mode
  }

  apply(op: string, args: readonly unknown[]): undefined {
    const [flush, replication] = args
    assert(op === 'form' || op === 'set', 'the mode has no operation %', op)
    if (op === 'form' && this.#mode !== undefined) return undefined
    const before = this.#mode ?? { flush: 'sync', replication: 'sync' }
    this.#mode = {
      flush: promptness(flush) ?? before.flush,
      replication: promptness(replication) ?? before.replication,
    }
    this.#isChanged = true
    if (replication === 'sync') this.#replicated()
    return undefined
  }

  takeChanges(): ReadonlyMap<string, unknown> {
    const changes = new Map<string, unknown>(this.#isChanged ? this.rows() : [])
    this.#isChanged = false
    return changes
  }

  *rows(): Generator<readonly [key: string, value: unknown]> {
    if (this.#mode === undefined) return
    for (const key of keys) yield [key, this.#mode[key]]
  }

  load(rows: Iterable<readonly [key: string, value: unknown]>): void {
    const values = new Map(rows)
    const [flush, replication] = keys.map((key) => promptness(values.get(key)))
    this.#mode = flush === undefined || replication === undefined ? undefined : { flush, replication }
    this.#isChanged = false
  }
}

export const modeCommands = {
  form: ({ flush, replication }: Mode): Command => ({ table: TABLE, op: 'form', args: [flush, replication] }),
  set: ({ flush = null, replication = null }: Partial<{ [Key in keyof Mode]: Mode[Key] | null }>): Command => ({
    table: TABLE,
    op: 'set',
    args: [flush, replication],
  }),
}

/** Whether `command` is a change of the mode. */
export function isModeCommand(command: Command | undefined): boolean {
  return command?.table === TABLE
}

/** Whether all that is acknowledged behind `command` is to be held by a majority, once that is committed. */
export function asksForReplication(command: Command | undefined): boolean {
  return isModeCommand(command) && command?.args[1] === 'sync'
}

/** `value` where it is a promptness, as it comes from the log or another process. */
export function promptness(value: unknown): Promptness | undefined {
  return value === 'sync' || value === 'async' ? value : undefined
}
