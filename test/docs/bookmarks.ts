/** The feature that docs/internals/adding-a-feature.md builds. The type checker compiles the page's samples here. */
import { defineFeature } from '../../src/broker/foundation/api/feature.ts'
import { defineOperations, operation } from '../../src/broker/foundation/api/operation.ts'
import { onCluster } from '../../src/broker/foundation/api/permissions.ts'
import { type TableBudget, textBytes } from '../../src/broker/foundation/common/budgets.ts'
import { command, commandGrowth, commandHandlers, defineCommands } from '../../src/broker/foundation/common/commands.ts'
import { chargedTo, type ReplicatedTable } from '../../src/broker/foundation/common/ports.ts'
import type { Foundation } from '../../src/broker/foundation/foundation.ts'
import { ownerOf } from '../../src/broker/foundation/limits/owner.ts'
import { RowTable } from '../../src/broker/foundation/metadata/table-rows.ts'
import { defineContracts, none } from '../../src/domain/contracts/contract.ts'
import * as field from '../../src/domain/contracts/fields.ts'
import { isString, shape } from '../../src/lib/guards.ts'

export const bookmarkCommands = defineCommands('bookmarks', {
  set: command({ name: isString, text: isString }),
  delete: command({ name: isString }),
})

export class BookmarkTable extends RowTable<string> implements ReplicatedTable {
  readonly name = 'bookmarks'
  readonly budget: TableBudget = {
    parts: [this.stored],
    growth: commandGrowth(bookmarkCommands, {
      set: ({ name, text }) => ({ bookmarks: this.stored.growth(name, text) }),
    }),
  }

  constructor() {
    super({ name: 'bookmarks', bytes: textBytes }, { decode: String })
  }

  get size(): number {
    return this.stored.size
  }

  readonly apply = commandHandlers(bookmarkCommands, {
    set: ({ name, text }) => this.stored.set(name, text),
    delete: ({ name }) => void this.stored.delete(name),
  })
}

export const bookmarkContracts = defineContracts({
  setBookmark: { request: shape({ name: field.name, text: field.shortText }), result: none },
})

export const bookmarkOperations = defineOperations({
  setBookmark: operation({
    ...bookmarkContracts.setBookmark,
    runsOn: 'leader',
    expires: 'withTerm',
    permissions: onCluster('Update'),
    audit: ({ name }) => ['bookmark set', { bookmark: name }],
  }),
})

export const bookmarkFeature = defineFeature({
  directory: 'extensions/bookmarks',
  operations: bookmarkOperations,
  tables: () => ({ bookmarks: new BookmarkTable() }),
  handlers: ({ proposals }: Foundation) => ({
    setBookmark: (request, context) => proposals.command(chargedTo(ownerOf(context), bookmarkCommands.set(request))),
  }),
  budgets: {
    bookmarks: {
      size: 1 / 16,
      remedy: 'delete unused bookmarks',
      deleteRow: (name, { proposals }) => proposals.command(bookmarkCommands.delete(name)),
    },
  },
  metrics: [
    {
      name: 'raftmq_bookmarks',
      type: 'gauge',
      help: 'Bookmarks',
      samples: ({ bookmarks }) => [{ value: bookmarks.size }],
    },
  ],
})

export function expireBookmarks({ tasks }: Foundation, deleteExpired: () => Promise<void>): void {
  tasks.every({ name: 'bookmark-expiry', periodMs: 1_000 }, () => deleteExpired())
}
