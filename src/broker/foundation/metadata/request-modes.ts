/**
 * The replicated table of request modes (PULL or POP) for groups that use server-side queue assignment, keyed by
 * `topic@group` (RocketMQ MessageRequestModeManager).
 *
 * | op | arguments | effect |
 * | --- | --- | --- |
 * | `set` | topic, group, mode, popShareQueueNum | sets the mode |
 * | `delete` | key | restores the default mode |
 */
import { assert } from '../../../lib/assert.ts'
import type { Command, ReplicatedTable } from '../common/ports.ts'
import { NO_GROWTH, type TableBudget } from '../common/budgets.ts'
import { keyPart, RowTable, unknownOperation } from './table-rows.ts'

export interface RequestMode {
  readonly mode: 'PULL' | 'POP'
  /** In POP mode, the number of other clients that share each client's queues. 0 or less means all clients. */
  readonly popShareQueueNum: number
}

const TABLE = 'requestModes'

export class RequestModes extends RowTable<RequestMode> implements ReplicatedTable {
  readonly name = TABLE
  readonly budget: TableBudget = {
    parts: [this.stored],
    growth: (op, [topic, group, ...mode]) =>
      op !== 'set'
        ? NO_GROWTH
        : {
            requestModes: this.stored.growth(keyOf(String(topic), String(group)), decode(mode)),
          },
  }
  readonly #byTopic = this.stored.indexBy(keyPart(0), 'topic')
  readonly #byGroup = this.stored.indexBy(keyPart(1), 'group')

  constructor() {
    super({ name: 'requestModes', bytes: () => 200 }, { encode, decode })
  }

  get(topic: string, group: string): RequestMode | undefined {
    return this.stored.get(keyOf(topic, group))
  }

  all(): { readonly topic: string; readonly group: string; readonly mode: RequestMode }[] {
    return [...this.stored.entries()].map(([key, mode]) => {
      const [topic = '', group = ''] = key.split('@')
      return { topic, group, mode }
    })
  }

  apply(op: string, args: readonly unknown[]): undefined {
    if (op === 'delete') return void this.stored.delete(String(args[0]))
    if (op !== 'set') return unknownOperation(TABLE, op)
    const [topic, group, ...mode] = args
    assert(typeof topic === 'string' && typeof group === 'string', 'set must have a topic and a group')
    this.stored.set(keyOf(topic, group), decode(mode))
    return undefined
  }

  /** Called while applying the entry that deletes the topic. */
  forgetTopic(topic: string): void {
    for (const key of this.#byTopic.get(topic)) this.stored.delete(key)
  }

  /** Called while applying the entry that deletes the group. */
  forgetGroup(group: string): void {
    for (const key of this.#byGroup.get(group)) this.stored.delete(key)
  }
}

export const requestModeCommands = {
  delete: (key: string): Command => ({ table: TABLE, op: 'delete', args: [key] }),
  set: (topic: string, group: string, { mode, popShareQueueNum }: RequestMode): Command => ({
    table: TABLE,
    op: 'set',
    args: [topic, group, mode, popShareQueueNum],
  }),
}

function encode({ mode, popShareQueueNum }: RequestMode): unknown {
  return [mode, popShareQueueNum]
}

function decode(value: unknown): RequestMode {
  assert(Array.isArray(value) && typeof value[1] === 'number', 'request mode must be a name and a number')
  return { mode: value[0] === 'POP' ? 'POP' : 'PULL', popShareQueueNum: value[1] }
}

function keyOf(topic: string, group: string): string {
  return `${topic}@${group}`
}
