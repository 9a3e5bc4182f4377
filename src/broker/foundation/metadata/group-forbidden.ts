/**
 * The replicated table of topics that a group may not read (RocketMQ SubscriptionGroupManager.forbiddenTable).
 *
 * | op | arguments | effect |
 * | --- | --- | --- |
 * | `set` | group, topic, isForbidden | forbids or allows reading |
 */
import { assert } from '../../../lib/assert.ts'
import type { Command, ReplicatedTable } from '../common/ports.ts'
import { NO_GROWTH, type TableBudget } from '../common/budgets.ts'
import { keyPart, RowTable, unknownOperation } from './table-rows.ts'

const TABLE = 'groupForbidden'
/** RocketMQ PermName.INDEX_PERM_READ: the bit of a topic's value in `forbiddenTable`. */
const READ_BIT = 1 << 2

export class GroupForbidden extends RowTable<true> implements ReplicatedTable {
  readonly name = TABLE
  readonly budget: TableBudget = {
    parts: [this.stored],
    growth: (_op, [group, topic, isForbidden]) =>
      isForbidden === true
        ? { forbiddenTopics: this.stored.growth(keyOf(String(group), String(topic)), true) }
        : NO_GROWTH,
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

  apply(op: string, args: readonly unknown[]): undefined {
    if (op !== 'set') return unknownOperation(TABLE, op)
    const [group, topic, isForbidden] = args
    assert(typeof group === 'string' && typeof topic === 'string', 'set must have a group and a topic')
    if (isForbidden === true) this.stored.set(keyOf(group, topic), true)
    else this.stored.delete(keyOf(group, topic))
    return undefined
  }

  /** Called while applying the entry that deletes the group. */
  forgetGroup(group: string): void {
    for (const key of this.#byGroup.get(group)) this.stored.delete(key)
  }
}

export const forbiddenCommands = {
  set: (group: string, topic: string, isForbidden: boolean): Command => ({
    table: TABLE,
    op: 'set',
    args: [group, topic, isForbidden],
  }),
}

function keyOf(group: string, topic: string): string {
  return `${group}@${topic}`
}
