/** What RocketMQ has no code for: handing leadership over, and the state of the tables for comparing replicas. */
import { errorMessage } from '../../../lib/errors.ts'
import { RaftmqCode, ResponseCode } from '../../../remoting/codes.ts'
import { defineHeader, EmptyHeader, string } from '../../../remoting/header.ts'
import { type Route, route } from '../../../remoting/route.ts'
import { refusal } from '../../../broker/common/errors.ts'

const TransferLeadershipRequestHeader = defineHeader({ to: string.required() })
/** Ids with a comma between them. */
const AcceptDoubtRequestHeader = defineHeader({ voters: string.required() })

export interface RaftAdminDeps {
  /** Votes of these nodes are enough, in doubt or not, until somebody leads. All of them must take part. */
  readonly acceptDoubt: (voters: readonly string[]) => void
  readonly transferLeadership: (to: string) => Promise<void>
  /** Equal digests at one index: equal tables. */
  readonly tablesState: () => { readonly appliedIndex: number; readonly digest: string }
}

export function raftAdmin(deps: RaftAdminDeps): Route<unknown>[] {
  return [
    route({
      code: RaftmqCode.TRANSFER_LEADERSHIP,
      request: TransferLeadershipRequestHeader,
      async handle({ to }) {
        try {
          await deps.transferLeadership(to)
        } catch (error) {
          throw refusal('BROKER_REFUSED', errorMessage(error))
        }
        return { code: ResponseCode.SUCCESS }
      },
    }),
    route({
      code: RaftmqCode.ACCEPT_DOUBT,
      request: AcceptDoubtRequestHeader,
      handle({ voters }) {
        deps.acceptDoubt(voters.split(','))
        return { code: ResponseCode.SUCCESS }
      },
    }),
    route({
      code: RaftmqCode.GET_TABLES_STATE,
      request: EmptyHeader,
      handle: () => ({ code: ResponseCode.SUCCESS, header: { ...deps.tablesState() } }),
    }),
  ]
}
