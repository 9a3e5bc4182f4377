/** The feature level: what members support, its finalization, and its copy in the data directory. */
import { MINIMUM_LEVEL } from '../../../domain/feature-levels.ts'
import { toError } from '../../../lib/errors.ts'
import { isCount } from '../../../lib/guards.ts'
import { membersOf } from '../../../raft/membership/memberships.ts'
import { defineFeature, type TableDeps } from '../api/feature.ts'
import type { Base, NodeFiles } from '../base/base.ts'
import { brokerError } from '../common/errors.ts'
import { FeatureLevel, featureLevelCommands } from '../metadata/feature-level.ts'
import { upgradeOperations } from './operations.ts'

export interface UpgradeDeps extends Base {
  /** Makes earlier builds refuse the data directory. */
  readonly state: NodeFiles & { raiseFeatureLevel(level: number): Promise<void> }
}

const METHOD = 'supportedLevel'
/** Well below the time for which a follower waits for a forwarded request. */
const TIMEOUT_MS = 1_000

export const upgradeFeature = defineFeature({
  directory: 'foundation/upgrade',
  operations: upgradeOperations,
  tables: ({ supportedLevel }: TableDeps) => ({ featureLevel: new FeatureLevel(supportedLevel) }),
  services({ featureLevel, peers, state, listen, fatal }: UpgradeDeps) {
    peers.handle(METHOD, () => Promise.resolve({ meta: featureLevel.supported }))
    let recorded = 0
    // Checked after every entry, because installing a snapshot also changes the level, and reports no command.
    listen({
      entryApplied() {
        if (featureLevel.current <= recorded) return
        recorded = featureLevel.current
        state.raiseFeatureLevel(recorded).catch((error: unknown) => fatal(toError(error)))
      },
    })
    return {}
  },
  handlers: (deps: UpgradeDeps) => ({
    async describeUpgrade() {
      const members = await survey(deps)
      return { level: deps.featureLevel.current, members }
    },
    finalizeUpgrade: (request) => finalize(deps, request.level),
  }),
  metrics: [
    {
      name: 'raftmq_feature_level',
      type: 'gauge',
      help: 'Feature level of the group',
      samples: ({ featureLevel }) => [{ value: featureLevel.current }],
    },
    {
      name: 'raftmq_supported_feature_level',
      type: 'gauge',
      help: 'Highest feature level that this build supports',
      samples: ({ featureLevel }) => [{ value: featureLevel.supported }],
    },
  ],
})

/**
 * Asks every member now, learners included. What a member said earlier does not count: it may have been rolled back
 * since.
 */
async function survey({ featureLevel, leadership, replica, peers }: UpgradeDeps) {
  await leadership.readBarrier()
  const { id: ownId, members } = replica.status()
  const ask = async (id: string): Promise<number | null> => {
    if (id === ownId) return featureLevel.supported
    const response = await peers.sendRequest(id, { method: METHOD, timeoutMs: TIMEOUT_MS }).catch(() => undefined)
    return isCount(response?.meta) && response.meta > 0 ? response.meta : null
  }
  return Promise.all(membersOf(members).map(async (id) => ({ id, supportedLevel: await ask(id) })))
}

async function finalize(deps: UpgradeDeps, requested: number | undefined) {
  const { featureLevel, replica, proposals } = deps
  const members = await survey(deps)
  const previousLevel = featureLevel.current
  const level = requested ?? Math.max(...members.map(({ supportedLevel }) => supportedLevel ?? MINIMUM_LEVEL))
  if (level < previousLevel) {
    throw brokerError(
      'BROKER_ILLEGAL_OPERATION',
      `the feature level is ${previousLevel} and cannot be lowered to ${level}`,
    )
  }
  if (level === previousLevel) return { previousLevel, level }
  // A member that joined during the survey has not been asked.
  const obstacles = membersOf(replica.status().members).flatMap((id) => {
    const supported = members.find((member) => member.id === id)?.supportedLevel ?? null
    if (supported === null) return `${id} does not respond`
    return supported < level ? `${id} supports only level ${supported}` : []
  })
  if (obstacles.length > 0) {
    const remedy = 'upgrade and start every member, or remove it from the group'
    throw brokerError(
      'BROKER_ILLEGAL_OPERATION',
      `cannot finalize feature level ${level}: ${obstacles.join(', ')}; ${remedy}`,
    )
  }
  await proposals.command(featureLevelCommands.finalize(level))
  return { previousLevel, level }
}
