/** Configuration and status of this node. */
import { ADDRESS_KEYS } from '../../../domain/server-keys.ts'
import type { ResultOf } from '../../foundation/api/operation.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import { shownSettings } from '../../foundation/config/live-configuration.ts'
import { flushOf } from '../../foundation/config/mode.ts'
import type { GroupServices } from '../../foundation/group/group-services.ts'
import { type RuntimeTableDeps, type NodeRuntime, runtimeTable } from '../metrics/runtime-table.ts'
import type { AdminHandlers, adminOperations } from './operations.ts'

export interface NodeAdminDeps extends RuntimeTableDeps {
  readonly nodeRuntime: () => Promise<NodeRuntime>
  readonly group: GroupServices
  readonly metadataDigest: () => Promise<ResultOf<typeof adminOperations.getMetadataDigest>>
}

export function nodeAdminHandlers(deps: NodeAdminDeps) {
  const { configuration, groupSettings } = deps
  /** Shared by concurrent requests, so that a flood of them costs no more than one. */
  let runtimeInfo: Promise<ResultOf<typeof adminOperations.getRuntimeInfo>> | undefined

  return {
    getConfig: () => ({ text: configuration.text, version: configuration.version }),

    async updateConfig({ text }, context) {
      // Only a super user may change the name servers or what they list. A node proves its identity to every listed
      // broker, so a forged name server or address could borrow that identity.
      const guarded = Object.keys(shownSettings(text)).find((key) => key === 'namesrvAddr' || ADDRESS_KEYS.has(key))
      if (guarded !== undefined && deps.storedCredentials.exist) {
        deps.storedCredentials.checkReadable(context, `a forged ${guarded} could reveal the passwords of this group`)
      }
      const { flushDiskType, raftReplication: replication, settings, isLocal, unsaved } = configuration.update(text)
      if (isLocal) groupSettings.fileChanged()
      if (Object.keys(settings).length > 0) await groupSettings.change(settings)
      const flush = flushDiskType === undefined ? undefined : flushOf(flushDiskType)
      if (flush !== undefined || replication !== undefined) {
        await deps.group.changeMode({ ...(flush && { flush }), ...(replication && { replication }) })
      }
      return { saveError: unsaved, isReplicated: isLocal ? undefined : true }
    },

    getRuntimeInfo() {
      runtimeInfo ??= deps
        .nodeRuntime()
        .then((runtime) => [...runtimeTable(deps, runtime)])
        .finally(() => {
          runtimeInfo = undefined
        })
      return runtimeInfo
    },

    getStatistic({ name, key }) {
      const report = deps.stats.report(name, key)
      if (report === undefined) throw brokerError('BROKER_REJECTED', `The stats <${name}> <${key}> not exist`)
      return report
    },

    getMetadataDigest: () => deps.metadataDigest(),
  } satisfies Partial<AdminHandlers>
}
