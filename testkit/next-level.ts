/**
 * A feature of the next feature level, which makes this build act as the next version in tests of upgrades. It is as
 * careless as a feature can be: a leader keeps proposing its commands, and relies on the feature level to refuse them.
 */
import { defineFeature } from '../src/broker/foundation/api/feature.ts'
import { defineOperations, operation } from '../src/broker/foundation/api/operation.ts'
import { onCluster } from '../src/broker/foundation/api/permissions.ts'
import { noFields } from '../src/broker/foundation/api/shapes.ts'
import { command, commandHandlers, defineCommands } from '../src/broker/foundation/common/commands.ts'
import type { ReplicatedTable } from '../src/broker/foundation/common/ports.ts'
import { features } from '../src/broker/features.ts'
import { RowTable } from '../src/broker/foundation/metadata/table-rows.ts'
import { supportedLevelOf } from '../src/broker/foundation/node/replicated-state.ts'
import { isCount } from '../src/lib/guards.ts'

export const NEXT_LEVEL = supportedLevelOf(features) + 1

export const STAMPS = 'stamps'
const stampCommands = defineCommands(STAMPS, {
  /** Returns the number of stamps. */
  add: command({}).returns<number>(),
})
const STAMP_PERIOD_MS = 500

const EXEMPTION = { exempt: 'it has one row' }

class Stamps extends RowTable<number> implements ReplicatedTable {
  readonly name = STAMPS
  readonly budget = EXEMPTION

  constructor() {
    super(EXEMPTION, { decode: Number })
  }

  get count(): number {
    return this.stored.get('count') ?? 0
  }

  readonly apply = commandHandlers(stampCommands, {
    add: () => {
      this.stored.set('count', this.count + 1)
      return this.count
    },
  })
}

export const nextLevelFeature = defineFeature({
  directory: 'extensions/next-level',
  featureLevel: NEXT_LEVEL,
  operations: defineOperations({
    /** Adds a stamp, and returns their number. */
    stamp: operation({
      request: noFields,
      result: isCount,
      runsOn: 'leader',
      expires: 'never',
      isPublic: true,
      permissions: onCluster('Update'),
    }),
  }),
  tables: () => ({ stamps: new Stamps() }),
  services({ clock, proposals, listen }) {
    const timer = clock.every(STAMP_PERIOD_MS, () => void proposals.command(stampCommands.add()).catch(() => undefined))
    listen({ close: () => timer.cancel() })
    return {}
  },
  handlers: ({ proposals }) => ({ stamp: () => proposals.command(stampCommands.add()) }),
})
