/** Forwards table commands from a follower to the leader, which proposes them. A command is forwarded at most once. */
import { isForwardable } from './forwardable-commands.ts'
import type { LeaderLocator } from './leader-locator.ts'
import { encodeCommand, readCommand, versionOf } from '../metadata/command-codec.ts'
import { brokerError } from '../common/errors.ts'
import type { Leadership } from '../replication/leadership.ts'
import type { Proposals } from '../common/ports.ts'
import { META_VALUES_MAX } from '../peers/peer-wire.ts'
import type { PeerServices } from '../peers/peers.ts'
import { errorCode } from '../../lib/errors.ts'

export interface ForwardedCommandsDeps {
  readonly local: Proposals
  readonly leadership: Pick<Leadership, 'isReady'>
  readonly locator: Pick<LeaderLocator, 'current'>
  readonly peers: PeerServices
  readonly ownId: string
  readonly timeoutMs: number
}

const METHOD = 'propose'

export function forwardCommands(deps: ForwardedCommandsDeps): Proposals {
  const { local, leadership, locator, peers, ownId, timeoutMs } = deps
  peers.handle(METHOD, async (_from, _meta, payload) => {
    const command = readCommand(payload, META_VALUES_MAX)
    if (!isForwardable(command))
      throw brokerError('BROKER_REJECTED', `invalid command for ${command.table} from a peer`)
    return { meta: await local.command(command) }
  })
  return {
    admissionError: (bytes, owner) => local.admissionError(bytes, owner),
    records: (drafts, done, when, receipt, owner) => local.records(drafts, done, when, receipt, owner),
    commandWithRecords: (command, drafts, receipt, owner) => local.commandWithRecords(command, drafts, receipt, owner),
    async command(command) {
      const leader = locator.current()
      const isLocal = leadership.isReady || leader === undefined || leader.id === ownId
      if (isLocal || !isForwardable(command)) return local.command(command)
      try {
        // During a rolling upgrade the leader may run the previous version.
        const payload = [encodeCommand(command, versionOf(command))]
        const response = await peers.sendRequest(leader.id, { method: METHOD, payload, timeoutMs })
        return response.meta
      } catch (error) {
        if (errorCode(error) === 'BROKER_LIMIT_EXCEEDED') throw error
        throw brokerError('BROKER_NOT_LEADER', `forwarding the command to the leader failed: ${String(error)}`)
      }
    },
  }
}
