/** Groups that go where the leader sends them with their next pull (`pull-resets.ts`). */
import type { RequestModes } from '../metadata/request-modes.ts'
import type { Clients } from '../sessions/clients.ts'

export interface PullingGroupsDeps {
  readonly clients: Pick<Clients, 'consumerGroup'>
  readonly modes: Pick<RequestModes, 'get'>
  readonly options: { readonly slaveReadEnable: boolean }
}

/**
 * Whether the leader can move the group by its answers to pulls: the members share one offset in a queue, ask the broker
 * for it, and pull from the leader.
 * A group of which nobody is known may have members all the same: RocketMQ's proxy tells no broker whom it serves. One that
 * lets the broker assign its queues says "pull", and pops where that is the group's mode. One that may be served by a
 * follower may never pull here: it would not be moved, and nothing that it commits would ever count again.
 */
export function pullsFromLeader({ clients, modes, options }: PullingGroupsDeps, topic: string, group: string): boolean {
  return pulls({ clients, modes }, topic, group) && !hasToTellMembers({ clients, options }, group)
}

/** Whether the group pulls, and its members have to be told where they are to go on. */
export function pullsElsewhere(deps: PullingGroupsDeps, topic: string, group: string): boolean {
  return pulls(deps, topic, group) && hasToTellMembers(deps, group)
}

function pulls({ clients, modes }: Omit<PullingGroupsDeps, 'options'>, topic: string, group: string): boolean {
  return clients.consumerGroup(group)?.consumeType !== 'CONSUME_POP' && modes.get(topic, group)?.mode !== 'POP'
}

/**
 * Whether each member has to be told where it is to go on, as no pull from the leader can do it for all: members have
 * offsets of their own, or pull from a follower.
 */
export function hasToTellMembers({ clients, options }: Omit<PullingGroupsDeps, 'modes'>, group: string): boolean {
  return options.slaveReadEnable || clients.consumerGroup(group)?.messageModel === 'BROADCASTING'
}
