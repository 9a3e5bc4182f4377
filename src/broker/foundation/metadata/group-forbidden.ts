/** The replicated table of topics that a group may not read (RocketMQ SubscriptionGroupManager.forbiddenTable). */
import { command, commandGrowth, commandHandlers, defineCommands } from '../common/commands.ts'
import { isBoolean, isString } from '../../../lib/guards.ts'
import type { ReplicatedTable } from '../common/ports.ts'
import { NO_GROWTH, type TableBudget } from '../common/budgets.ts'
import { keyPart, RowTable } from './table-rows.ts'

const TABLE = 'groupForbidden'
/** RocketMQ PermName.INDEX_PERM_READ: the bit of a topic's value in `forbiddenTable`. */
const READ_BIT = 1 << 2

export const forbiddenCommands = defineCommands(TABLE, {
  set: command({ group: isString, topic: isString, isForbidden: isBoolean }),
})

export class GroupForbidden extends RowTable<true> implements ReplicatedTable {
  readonly name = TABLE
  readonly budget: TableBudget = {
    parts: [this.stored],
    growth: commandGrowth(forbiddenCommands, {
      set: ({ group, topic, isForbidden }) =>
        isForbidden ? { forbiddenTopics: this.stored.growth(keyOf(group, topic), true) } : NO_GROWTH,
    }),
  }
  readonly #byGroup = this.stored.indexBy(keyPart(0), 'group')

  constructor() {
    // One `group@topic` key per forbidden pair.
    super({ name: 'forbiddenTopics', bytes: () => 80 }, { decode: () => true })
  }

  isReadForbidden(group: string, topic: string): boolean {
    return this.stored.has(keyOf(group, topic))
  }

  /** In RocketMQ's shape: the permission bits of each topic that the group may not read. */
  ofGroup(group: string): (readonly [topic: string, bits: number])[] {
    return this.#byGroup.get(group).map((key) => [key.slice(group.length + 1), READ_BIT])
  }

  readonly apply = commandHandlers(forbiddenCommands, {
    set: ({ group, topic, isForbidden }) => {
      if (isForbidden) this.stored.set(keyOf(group, topic), true)
      else this.stored.delete(keyOf(group, topic))
    },
  })

  /** Called while applying the entry that deletes the group. */
  forgetGroup(group: string): void {
    for (const key of this.#byGroup.get(group)) this.stored.delete(key)
  }
}

function keyOf(group: string, topic: string): string {
  return `${group}@${topic}`
}
