/** Determines how an offset reset reaches a group: through its next pull (`pull-resets.ts`) or by notification. */
import type { RequestModes } from '../../foundation/metadata/request-modes.ts'
import type { Clients } from '../../foundation/sessions/clients.ts'

export interface PullingGroupsDeps {
  readonly clients: Pick<Clients, 'consumerGroup'>
  readonly requestModes: Pick<RequestModes, 'get'>
  readonly options: { readonly slaveReadEnable: boolean }
}

/**
 * Whether the leader can reset the group through pull responses. That requires members that share one broker-side
 * offset per queue and pull from the leader.
 *
 * A group without registered members may still have some, because the RocketMQ proxy does not register its clients. A
 * group with broker-side assignment reports itself as pulling even if its mode is POP. A group that may read from a
 * follower might never pull from the leader: it would never be reset, and its commits would be ignored forever.
 */
export function pullsFromLeader(
  { clients, requestModes, options }: PullingGroupsDeps,
  topic: string,
  group: string,
): boolean {
  return usesPull({ clients, requestModes }, topic, group) && !needsResetNotification({ clients, options }, group)
}

/** Whether the group pulls and must be notified of a reset. */
export function isResetByNotification(deps: PullingGroupsDeps, topic: string, group: string): boolean {
  return usesPull(deps, topic, group) && needsResetNotification(deps, group)
}

function usesPull(
  { clients, requestModes }: Omit<PullingGroupsDeps, 'options'>,
  topic: string,
  group: string,
): boolean {
  return clients.consumerGroup(group)?.consumeType !== 'CONSUME_POP' && requestModes.get(topic, group)?.mode !== 'POP'
}

/**
 * Whether each member must be notified of a reset, because members keep their own offsets or may pull from a follower.
 */
export function needsResetNotification(
  { clients, options }: Omit<PullingGroupsDeps, 'requestModes'>,
  group: string,
): boolean {
  return options.slaveReadEnable || clients.consumerGroup(group)?.messageModel === 'BROADCASTING'
}
