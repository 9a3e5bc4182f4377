/** Forwards table commands from a follower to the leader, which proposes them. */
import { jsonOf, shape } from '../../../lib/guards.ts'
import { fail, promised } from '../api/broker-api.ts'
import { ForwardedSession, type RequestContext } from '../api/context.ts'
import { operationOf } from '../api/operation.ts'
import { noPermissions } from '../api/permissions.ts'
import { bytes } from '../api/shapes.ts'
import { brokerError } from '../common/errors.ts'
import { trusted } from '../common/commands.ts'
import type { Proposals } from '../common/ports.ts'
import { encodeCommand, readCommand } from '../metadata/command-codec.ts'
import { META_VALUES_MAX } from '../peers/peer-wire.ts'
import type { Leadership } from '../replication/leadership.ts'
import { isForwardable } from './forwardable-commands.ts'
import type { Forwarder } from './forwarder.ts'

export interface ForwardedCommandsDeps {
  readonly local: Proposals
  readonly leadership: Leadership
  readonly forwarder: Forwarder
}

export const proposeCommand = operationOf('proposeCommand', {
  request: shape({ body: bytes }),
  result: jsonOf(Infinity),
  runsOn: 'leader',
  isInternal: true,
  permissions: noPermissions,
})

const OWN_CONTEXT: RequestContext = { principal: { username: '' }, session: new ForwardedSession('', 0) }

export function forwardCommands({ local, leadership, forwarder }: ForwardedCommandsDeps): Proposals {
  async function propose(body: Buffer): Promise<unknown> {
    const command = readCommand(body, META_VALUES_MAX)
    if (isForwardable(command)) return local.command(command)
    throw brokerError('BROKER_REJECTED', `invalid command for ${command.table.slice(0, 100)} from a peer`)
  }
  forwarder.serve(proposeCommand, (_context, { body }, done) => {
    propose(body).then(
      (result) => done(undefined, result),
      (error: unknown) => fail(done, error),
    )
  })
  return {
    admissionError: (size, owner) => local.admissionError(size, owner),
    records: (drafts, done, when, receipt, owner) => local.records(drafts, done, when, receipt, owner),
    commandWithRecords: (command, drafts, receipt, owner) => local.commandWithRecords(command, drafts, receipt, owner),
    command(command) {
      if (leadership.isReady || !isForwardable(command)) return local.command(command)
      return trusted(
        promised((done) => forwarder.forward(proposeCommand, OWN_CONTEXT, { body: encodeCommand(command) }, done)),
      )
    },
  }
}
