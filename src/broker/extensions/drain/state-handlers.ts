/** Changes the state of a broker group. Runs on the leader of the metadata group. */
import type { BrokerGroupState } from '../../../domain/contracts/cluster.ts'
import { errorMessage } from '../../../lib/errors.ts'
import { Semaphore } from '../../../lib/semaphore.ts'
import type { Remainder } from '../../foundation/api/feature.ts'
import type { Operation } from '../../foundation/api/operation.ts'
import { brokerGroupCommands } from '../../foundation/cluster/broker-groups.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import type { GroupTopics } from '../../management/health/group-topics.ts'
import { type DrainHandlers, drainOperations } from './operations.ts'

export interface StateHandlersDeps extends Foundation {
  readonly groupTopics: GroupTopics
}

/** Long, because the inspected group goes through all of its topics and timers, and may wait for other groups. */
const INSPECT_TIMEOUT_MS = 20_000
const NAMED_MAX = 10
const ANY_CONTENTS = 'its messages, open transactions, and any MQTT or JMS state'

const refused = (message: string): Error => brokerError('BROKER_ILLEGAL_OPERATION', message)

const listed = (names: readonly string[], count = names.length): string =>
  names.slice(0, NAMED_MAX).join(', ') + (count > NAMED_MAX ? ` and ${count - NAMED_MAX} more` : '')

export function stateHandlers(deps: StateHandlersDeps) {
  // Changes run one at a time. Two concurrent drains would each rely on the other group remaining active.
  const turns = new Semaphore(1)
  return {
    drainBrokerGroup: ({ brokerName, force = false }) =>
      turns.run(async () => {
        const state = stateOf(deps, brokerName)
        const result = await checkDrain(deps, brokerName, force, false)
        if (state === 'active') await setState(deps, brokerName, 'draining', ['active'])
        return result
      }),
    checkDrain: ({ brokerName, force = false, createsTopics = false }) =>
      checkDrain(deps, brokerName, force, createsTopics),
    undrainBrokerGroup: ({ brokerName }) =>
      turns.run(async () => {
        if (stateOf(deps, brokerName) !== 'active') await setState(deps, brokerName, 'active', ['draining'])
        await reopen(deps, brokerName)
      }),
    removeBrokerGroup: async ({ brokerName, force = false }) => ({
      lost: await turns.run(() => remove(deps, brokerName, force, false)),
    }),
    checkRemoval: async ({ brokerName, force = false }) => ({ lost: await remove(deps, brokerName, force, true) }),
  } satisfies Partial<DrainHandlers>
}

function stateOf({ brokerGroups }: StateHandlersDeps, name: string): BrokerGroupState {
  const state = brokerGroups.get(name)?.state
  if (state !== undefined) return state
  const known = listed(brokerGroups.namesIn('joining', 'active', 'draining'))
  throw brokerError('BROKER_NOT_FOUND', `the cluster has no broker group ${name}; its groups are ${known}`)
}

async function setState(
  deps: StateHandlersDeps,
  name: string,
  state: BrokerGroupState,
  from: BrokerGroupState[],
): Promise<void> {
  const { proposals } = deps
  if (!(await proposals.command(brokerGroupCommands.setState({ name, state, from })))) {
    throw refused(`${name} is ${stateOf(deps, name)}, not ${from.join(' or ')}`)
  }
}

/** Calls a slow operation. A cheap call comes first, so that a group that is down fails within the usual timeout. */
async function inspect<Request, Result>(
  deps: StateHandlersDeps,
  name: string,
  operation: Operation<Request, Result>,
  request: NoInfer<Request>,
): Promise<Result> {
  const { otherGroups } = deps
  await otherGroups.call(name, drainOperations.findTopics, { topics: [], withGroups: false })
  return otherGroups.call(name, operation, request, INSPECT_TIMEOUT_MS)
}

/** Errors are ignored, because the group also reopens by itself once it is active again. */
async function reopen({ otherGroups }: StateHandlersDeps, name: string): Promise<void> {
  await otherGroups.call(name, drainOperations.reopenGroup, {}).catch(() => undefined)
}

async function checkDrain(deps: StateHandlersDeps, name: string, force: boolean, createsTopics: boolean) {
  const { brokerGroups } = deps
  const state = stateOf(deps, name)
  if (state !== 'active' && state !== 'draining') throw refused(`${name} is ${state}, not active`)
  const active = brokerGroups.namesIn('active').filter((other) => other !== name)
  const plan = await inspect(deps, name, drainOperations.planDrainAmong, { active }).catch(errorMessage)
  const { soleTopics = [], orderedTopics = [], unreachable = [] } = typeof plan === 'string' ? {} : plan
  const obstacles: (readonly [problem: string, remedy: string])[] = []
  if (active.length === 0) {
    obstacles.push([`${name} is the last active group, so sends will fail`, 'add a group first'])
  } else if (typeof plan === 'string') obstacles.push([`${name} did not respond: ${plan}`, 'start it first'])
  else if (soleTopics.length > 0 && !(createsTopics && unreachable.length < active.length)) {
    const down = unreachable.length === 0 ? '' : ` (${listed(unreachable)} did not respond)`
    const problem = `no other active group has these topics${down}, so sends to them will fail: ${listed(soleTopics)}`
    obstacles.push([problem, 'create them on another group, or use --create-topics'])
  }
  const [obstacle] = obstacles
  if (obstacle !== undefined && state === 'active' && !force) {
    throw refused(`cannot drain ${name}: ${obstacle[0]}; ${obstacle[1]}, or drain anyway with --force`)
  }
  const warnings = obstacles.map(([problem]) => problem)
  if (orderedTopics.length > 0) {
    warnings.push(
      `the keys of these ordered topics map to other queues during the drain, so a new message can overtake an unread one: ${listed(orderedTopics)}; to prevent that, stop their producers until their consumers have caught up`,
    )
  }
  return { warnings }
}

async function remove(
  deps: StateHandlersDeps,
  name: string,
  force: boolean,
  isDryRun: boolean,
): Promise<readonly Remainder[]> {
  const { cluster } = deps
  const state = stateOf(deps, name)
  if (state === 'removed') return []
  if (name === cluster.metadataGroup) {
    throw refused(
      `cannot remove ${name}: it holds the cluster metadata; drain it, or run raftmq cluster move-metadata --to-broker GROUP`,
    )
  }
  if (state === 'active' && !force) {
    throw refused(`cannot remove ${name}: it is active; first run raftmq cluster drain ${name}`)
  }
  // A joining group has taken no traffic.
  const lost = state === 'joining' ? [] : await (force ? contentsOf(deps, name) : close(deps, name, isDryRun))
  if (!isDryRun) await setState(deps, name, 'removed', [state])
  return lost
}

async function contentsOf(deps: StateHandlersDeps, name: string): Promise<readonly Remainder[]> {
  return inspect(deps, name, drainOperations.checkRemains, { close: false }).catch(() => lastKnownContents(deps, name))
}

function lastKnownContents(deps: StateHandlersDeps, name: string): Remainder[] {
  const { names, count } = deps.groupTopics.get(name)
  return [
    { kind: 'unreachable groups', name: `${name}, with ${ANY_CONTENTS}`, count: 1 },
    { kind: 'topics that it served', name: listed(names, count), count },
    {
      kind: 'static queues',
      name: 'they start again in other groups',
      count: deps.queueLocations.staticQueues?.queueCountIn(name) ?? 0,
    },
  ].filter((one) => one.count > 0)
}

/** Leaves the group empty and closed, or rejects. A dry run neither closes nor reopens it. */
async function close(deps: StateHandlersDeps, name: string, isDryRun: boolean): Promise<readonly Remainder[]> {
  let remains: readonly Remainder[]
  try {
    remains = await inspect(deps, name, drainOperations.checkRemains, { close: !isDryRun })
    if (remains.length === 0) remains = await handOversTo(deps, name)
  } catch (error) {
    if (!isDryRun) await reopen(deps, name)
    throw refused(`cannot remove ${name}: ${errorMessage(error)}; if a group is lost, remove that group with --force`)
  }
  if (remains.length === 0) return []
  if (!isDryRun) await reopen(deps, name)
  const items = listed(remains.map(({ kind, name: which, count }) => `${kind}: ${which} (${count})`))
  throw refused(
    `cannot remove ${name}, because it is not empty: ${items}; see raftmq cluster drain ${name} --dry-run, or lose them with --force`,
  )
}

/**
 * Counts the messages that other groups are still handing to `target`. There must be none when `target` is removed: a
 * sender then stores its unconfirmed messages elsewhere, which would duplicate those that `target` had already
 * stored.
 */
function handOversTo({ brokerGroups, otherGroups }: StateHandlersDeps, target: string): Promise<Remainder[]> {
  const count = async (name: string): Promise<Remainder[]> => {
    const messages = await otherGroups.call(name, drainOperations.countHandOvers, { target })
    return messages === 0 ? [] : [{ kind: 'hand-overs', name: `from ${name}`, count: messages }]
  }
  const sources = brokerGroups.namesIn('active', 'draining').filter((name) => name !== target)
  return Promise.all(sources.map(count)).then((lists) => lists.flat())
}
