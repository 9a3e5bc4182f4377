/** Single-node broker groups in memory that call each other and share a clock. */
import { callAsync } from '../../../../src/broker/foundation/api/broker-api.ts'
import { ForwardedSession } from '../../../../src/broker/foundation/api/context.ts'
import type { Operation } from '../../../../src/broker/foundation/api/operation.ts'
import type { OtherGroups } from '../../../../src/broker/foundation/api/other-groups.ts'
import { brokerError } from '../../../../src/broker/foundation/common/errors.ts'
import type { BrokerGroupState } from '../../../../src/domain/contracts/cluster.ts'
import { present } from '../../../../src/lib/assert.ts'
import { type Harness, identity, sendHeader } from '../../../gateway/remoting/bindings/harness.ts'
import { withTopic } from '../../../gateway/remoting/bindings/topic-harness.ts'
import { ManualClock } from '../../../support/manual-clock.ts'

export interface TestGroup extends Harness {
  /** This group's view of the homes of the queues of `T`. */
  readonly homes: Map<number, string>
  readonly replicaState: { clusterId: string }
  /** What happens to the calls that other groups make. */
  link: 'up' | 'down' | 'losesResponses'
  call<Request, Result>(operation: Operation<Request, Result>, request: Request): Promise<Result>
}

const NAMES = ['a', 'b', 'c']
const NODE = { principal: { username: '' }, session: new ForwardedSession('', 0) }

export function createGroups() {
  const clock = new ManualClock()
  const groups = new Map<string, TestGroup>()
  const call: OtherGroups['call'] = async (brokerName, operation, request) => {
    const group = present(groups.get(brokerName), 'the group')
    if (group.link === 'down') throw brokerError('BROKER_NOT_LEADER', `${brokerName} has no leader`)
    const result = await group.call(operation, request)
    if (group.link === 'losesResponses') throw brokerError('BROKER_OUTCOME_UNKNOWN', 'the connection closed')
    return result
  }
  function add(brokerName: string): TestGroup {
    const homes = new Map<number, string>()
    const replicaState = { clusterId: 'first', status: () => ({}) }
    const context = {
      identity: { ...identity, brokerName, storeHost: { ...identity.storeHost, port: groups.size + 1 } },
      otherGroups: { call, onBehalf: (name: string) => groups.get(name)?.broker },
      replica: replicaState,
    }
    const harness = withTopic(2, { clock, brokerName, context })
    const group: TestGroup = Object.assign(harness, {
      homes,
      replicaState,
      link: 'up' as const,
      call: <Request, Result>(operation: Operation<Request, Result>, request: Request) =>
        callAsync(harness.broker, operation, NODE, request),
    })
    // Each group has its own copy of the cluster-wide rows, and `setState` changes all of them.
    for (const name of NAMES) {
      group.brokerGroups.apply('register', [{ name, generation: 0, members: [], nameServers: [] }])
    }
    group.queueLocations.homeOf = (topic, queueId) => (topic === 'T' ? homes.get(queueId) : undefined)
    group.cluster.moveMetadata = () => Promise.resolve()
    group.schedule.start()
    groups.set(brokerName, group)
    return group
  }
  function setState(name: string, state: BrokerGroupState): void {
    for (const { brokerGroups } of groups.values()) {
      brokerGroups.apply('setState', [name, state, ['active', 'draining']])
    }
  }
  return { a: add('a'), b: add('b'), c: add('c'), setState }
}

export const sendTo = (group: Harness, queueId: number, text: string, properties = 'TIMER_DELAY_MS\u0001100') =>
  group.sendRequest(
    10,
    sendHeader('T', { queueId, properties: `${properties}\u0002UNIQ_KEY\u0001${text}\u0002` }),
    text,
  )
