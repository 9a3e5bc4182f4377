/**
 * The replicated table of request modes (PULL or POP) for groups that use server-side queue assignment, keyed by
 * `topic@group` (RocketMQ MessageRequestModeManager).
 */
import { assert } from '../../../lib/assert.ts'
import { command, commandGrowth, commandHandlers, defineCommands, isAnyNumber } from '../common/commands.ts'
import { isString } from '../../../lib/guards.ts'
import type { ReplicatedTable } from '../common/ports.ts'
import type { TableBudget } from '../common/budgets.ts'
import { keyPart, RowTable } from './table-rows.ts'

export interface RequestMode {
  readonly mode: 'PULL' | 'POP'
  /** In POP mode, the number of other clients that share each client's queues. 0 or less means all clients. */
  readonly popShareQueueNum: number
}

const TABLE = 'requestModes'

export const requestModeCommands = defineCommands(TABLE, {
  set: command({ topic: isString, group: isString, mode: isString, popShareQueueNum: isAnyNumber }),
  /** Restores the default mode. */
  delete: command({ key: isString }),
})

export class RequestModes extends RowTable<RequestMode> implements ReplicatedTable {
  readonly name = TABLE
  readonly budget: TableBudget = {
    parts: [this.stored],
    growth: commandGrowth(requestModeCommands, {
      set: ({ topic, group, mode, popShareQueueNum }) => ({
        requestModes: this.stored.growth(keyOf(topic, group), decode([mode, popShareQueueNum])),
      }),
    }),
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

  readonly apply = commandHandlers(requestModeCommands, {
    set: ({ topic, group, mode, popShareQueueNum }) =>
      this.stored.set(keyOf(topic, group), decode([mode, popShareQueueNum])),
    delete: ({ key }) => void this.stored.delete(key),
  })

  /** Called while applying the entry that deletes the topic. */
  forgetTopic(topic: string): void {
    for (const key of this.#byTopic.get(topic)) this.stored.delete(key)
  }

  /** Called while applying the entry that deletes the group. */
  forgetGroup(group: string): void {
    for (const key of this.#byGroup.get(group)) this.stored.delete(key)
  }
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
