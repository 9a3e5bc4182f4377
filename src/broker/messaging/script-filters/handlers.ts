/** Registers, removes and lists the script filters of consumer groups. */
import { groupNameError, isSystemGroup } from '../../../message/topic-name.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import { chargedTo } from '../../foundation/common/ports.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import type { GroupReader } from './group-reader.ts'
import type { ScriptFilterHandlers } from './operations.ts'
import { SCRIPT_FILTERS_MAX, SOURCE_BYTES_MAX, type ScriptFilters, scriptFilterCommands } from './table.ts'
import { groupNotFound } from '../../foundation/metadata/subscription-groups.ts'
import { ownerOf } from '../../foundation/limits/owner.ts'

export interface ScriptFilterAdminDeps extends Foundation {
  readonly scriptFilters: ScriptFilters
  readonly reader: GroupReader
}

const invalid = (message: string): Error => brokerError('BROKER_INVALID_PARAMETER', message)

export function scriptFilterAdminHandlers(deps: ScriptFilterAdminDeps) {
  const { scriptFilters, reader, autoCreate, proposals, options } = deps
  return {
    async setScriptFilter({ group, source }, context) {
      if (!options.enableScriptFilter) {
        throw brokerError(
          'BROKER_UNSUPPORTED',
          'script filters are disabled; set enableScriptFilter=true on every node, or run "raftmq up --script-filters"',
        )
      }
      const problem = groupNameError(group)
      if (problem !== undefined) throw invalid(problem)
      if (isSystemGroup(group)) throw invalid(`the system group ${group} cannot have a script filter`)
      const bytes = Buffer.byteLength(source)
      if (bytes > SOURCE_BYTES_MAX) throw invalid(`a script filter may have ${SOURCE_BYTES_MAX} bytes, got ${bytes}`)
      if (/(?![\t\n\r])[\p{Cc}\p{Cs}]/u.test(source)) {
        throw invalid('a script filter must be JavaScript text without control characters; use escape sequences')
      }
      await reader.check(source)
      const owner = ownerOf(context)
      const row = autoCreate.groupOrDefault(group)
      if (row === undefined) throw groupNotFound(group)
      const command = scriptFilterCommands.set({ group, source })
      await autoCreate.all({ groups: [row], topics: [] }, owner, [command])
      const result = await proposals.command(chargedTo(owner, command))
      if (result === 'noGroup') throw groupNotFound(group)
      if (result === 'full') {
        throw brokerError('BROKER_REJECTED', `the limit of ${SCRIPT_FILTERS_MAX} script filters is reached; delete one`)
      }
    },

    deleteScriptFilter: ({ group }, context) =>
      proposals.command(chargedTo(ownerOf(context), scriptFilterCommands.delete(group))),

    async listScriptFilters({ group: only }) {
      await deps.leadership.readBarrier()
      const filters = [...scriptFilters.all()]
        .filter(([group]) => only === undefined || group === only)
        .map(([group, filter]) => {
          const { accepted, rejected, failures, lastError } = reader.statsOf(filter)
          const failed = Object.values(failures).reduce((sum, count) => sum + count)
          return { group, ...filter, accepted, rejected, failed, lastError }
        })
      return { isEnabled: options.enableScriptFilter, filters }
    },
  } satisfies ScriptFilterHandlers
}
