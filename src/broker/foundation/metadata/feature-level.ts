/**
 * The group's feature level, as a replicated table of one row (like Kafka's `metadata.version`). A build writes nothing
 * that the previous release cannot read, on disk or to its peers, so every node can return to it until the level is
 * raised. `domain/feature-levels.ts` says what each level allows.
 */
import { MINIMUM_LEVEL } from '../../../domain/feature-levels.ts'
import { assert } from '../../../lib/assert.ts'
import { isCount } from '../../../lib/guards.ts'
import type { LevelGate } from '../api/operation.ts'
import { brokerError } from '../common/errors.ts'
import { command, commandHandlers, defineCommands } from '../common/commands.ts'
import type { Command, ReplicatedTable } from '../common/ports.ts'
import { RowTable } from './table-rows.ts'

const TABLE = 'featureLevel'
const KEY = 'level'

const EXEMPTION = { exempt: 'it has one row' }

export const featureLevelCommands = defineCommands(TABLE, {
  /** Sets the level of a new group. */
  initialize: command({ level: isCount }),
  /** Raises the level. */
  finalize: command({ level: isCount }),
})

export class FeatureLevel extends RowTable<number> implements ReplicatedTable, LevelGate {
  readonly name = TABLE
  readonly budget = EXEMPTION
  /** The highest level that this build supports. */
  readonly supported: number

  constructor(supported: number) {
    super(EXEMPTION, { decode: (level) => checked(level, supported) })
    this.supported = supported
  }

  /** Below `MINIMUM_LEVEL` only while old entries are replayed, or until this release has first led the group. */
  get current(): number {
    return this.stored.get(KEY) ?? 1
  }

  /** False until the group's first leader has set the level. */
  get isInitialized(): boolean {
    return this.stored.has(KEY)
  }

  refusal(level: number, what: string): Error | undefined {
    return levelRefusal(this.current, level, what)
  }

  /** Throws `BROKER_UPGRADE_REQUIRED`, which stops the node, if this build could not apply the entries that follow. */
  readonly apply = commandHandlers(featureLevelCommands, {
    initialize: ({ level }) => (this.isInitialized ? undefined : this.#raise(level)),
    finalize: ({ level }) => this.#raise(level),
  })

  #raise(level: number): void {
    this.stored.set(KEY, Math.max(this.current, checked(level, this.supported)))
  }
}

function checked(level: unknown, supported: number): number {
  assert(isCount(level), 'a feature level must be an integer')
  if (level <= supported) return level
  const message = `the group is at feature level ${level}, but this build supports only level ${supported}; upgrade this node`
  throw brokerError('BROKER_UPGRADE_REQUIRED', message)
}

/** See `LevelGate`. */
export function levelRefusal(current: number, level: number, what: string): Error | undefined {
  if (level <= Math.max(current, MINIMUM_LEVEL)) return undefined
  const remedy = 'upgrade every node, then run raftmq upgrade finalize --broker GROUP'
  return brokerError(
    'BROKER_UNSUPPORTED',
    `${what} needs feature level ${level}, but the group is at level ${current}; ${remedy}`,
  )
}

export const isFinalization = (command: Command | undefined): boolean => featureLevelCommands.finalize.is(command)
