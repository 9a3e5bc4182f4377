/** Adds the new nodes of a local cluster to their groups and promotes them after their initial sync. */
import { Admin } from '../client/admin/admin.ts'
import type { ClientTls } from '../client/core/client-tls.ts'
import { sleep, type Clock } from '../lib/clock.ts'
import { responseCodeOf } from '../client/core/errors.ts'
import { errorMessage } from '../lib/errors.ts'
import { ResponseCode } from '../remoting/codes.ts'
import { environmentCredentials } from '../process/environment-credentials.ts'
import { HOST, type NodePlan } from './cluster-plan.ts'
import { nodeCredentials } from './admin-access.ts'

export interface JoinRequest {
  readonly plans: readonly NodePlan[]
  readonly namesrv: string
  readonly tls: ClientTls | undefined
  readonly clock: Clock
  readonly print: (line: string) => void
}

const RETRY_MS = 1_000
const MAX_AUTH_FAILURES = 5

/** Runs in the background until every planned node is a voter or has been removed. */
export class MemberJoiner {
  readonly #request: JoinRequest
  readonly #admin: Admin
  /** Resolves on completion or after `stop`. */
  readonly done: Promise<void>
  #isStopped = false
  #authFailures = 0

  constructor(request: JoinRequest) {
    this.#request = request
    this.#admin = new Admin({
      namesrv: request.namesrv,
      clock: request.clock,
      tls: request.tls,
      ...nodeCredentials(request.plans[0]?.properties ?? new Map()),
      ...environmentCredentials(process.env),
    })
    this.done = this.#joinAll()
  }

  stop(): void {
    this.#isStopped = true
    this.#admin.close()
  }

  async #joinAll(): Promise<void> {
    const { plans, clock } = this.#request
    const groups = new Set(plans.filter(({ properties }) => properties.has('dLegerPeers')).map(({ broker }) => broker))
    for (const broker of groups) {
      while (!this.#isStopped && !(await this.#join(broker))) await sleep(clock, RETRY_MS)
    }
    this.#admin.close()
  }

  /** Returns false if the attempt should be retried, for example because the nodes are still starting. */
  async #join(broker: string): Promise<boolean> {
    const { plans, print: printLine } = this.#request
    let name = ''
    try {
      const { members, removed } = await this.#admin.members(broker)
      const done = [...members.filter(({ role }) => role === 'voter').map(({ id }) => id), ...removed]
      for (const { id, ports } of plans.filter((plan) => plan.broker === broker && !done.includes(plan.id))) {
        if (this.#isStopped) return true
        name = `${broker} ${id}`
        await this.#admin.changeMembers(broker, { change: 'add', id, peerAddress: `${HOST}:${ports.peer}` })
        await this.#admin.changeMembers(broker, { change: 'promote', id })
        printLine(`${name} joined its group`)
      }
      return true
    } catch (error) {
      if (name !== '' && !this.#isStopped) printLine(`${name} has not joined its group yet: ${errorMessage(error)}`)
      if (responseCodeOf(error) !== ResponseCode.NO_PERMISSION) return false
      this.#authFailures += 1
      if (this.#authFailures < MAX_AUTH_FAILURES) return false
      // Retrying cannot succeed, and the cluster is usable without the membership check.
      printLine(
        `cannot check the membership of ${broker} (${errorMessage(error)}); set RAFTMQ_ACCESS_KEY and RAFTMQ_SECRET_KEY`,
      )
      return true
    }
  }
}
