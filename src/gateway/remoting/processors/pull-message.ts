/**
 * Pulls: 11 and 361 (RocketMQ PullMessageProcessor, DefaultPullMessageResultHandler). Served from the local log up to
 * the commit that this node knows, on leader and follower alike. What is not there yet is waited for in `PullHold`; the
 * same function then runs again.
 */
import { Loan } from '../../../lib/buffer-pool.ts'
import type { Clock } from '../../../lib/clock.ts'
import { PullFlag, RequestCode, ResponseCode } from '../../../remoting/codes.ts'
import { PullMessageRequestHeader } from '../../../remoting/headers/pull.ts'
import { type Call, type Route, route } from '../../../remoting/route.ts'
import { emptyResult, type PullRequest, type PullResult } from '../../../store/consumequeue/consume-queue-pull.ts'
import type { MessageStore } from '../../../store/message-store.ts'
import type { BrokerStats } from '../../../broker/metrics/broker-stats.ts'
import type { Clients } from '../../../broker/sessions/clients.ts'
import type { TruncatedQueues } from '../../../broker/consume/truncated-queues.ts'
import type { MissingTopics } from '../../../broker/consume/missing-topics.ts'
import { refusal } from '../../../broker/common/errors.ts'
import type { OffsetCommits } from '../../../broker/consume/offset-commits.ts'
import type { PullHold } from '../../../broker/consume/pull-hold.ts'
import type { PullOffsets } from '../../../broker/consume/pull-offsets.ts'
import type { PullResets } from '../../../broker/consume/pull-resets.ts'
import type { SubscriptionWaits } from '../../../broker/sessions/subscription-waits.ts'
import type { CorruptMessages } from '../../../broker/maintenance/corrupt-messages.ts'
import { fail, type Recover } from './failure.ts'
import { type CheckedPull, pullChecks, type PullChecksDeps } from './pull-checks.ts'
import { behind, beyondTheEnd, offsetReset, type Outcome, outcomeOf } from './pull-outcomes.ts'
import { suggestBroker, type SuggestDeps } from './suggest-broker.ts'
import { waitingTime } from './poll-timeout.ts'

export interface PullMessageDeps extends PullChecksDeps {
  readonly clients: Pick<Clients, 'subscription' | 'consumerGroup'>
  readonly store: Pick<MessageStore, 'endOffset' | 'pull' | 'queueBounds'>
  readonly hold: PullHold
  readonly subscriptionWaits: Pick<SubscriptionWaits, 'wait'>
  readonly pullOffsets: Pick<PullOffsets, 'record'>
  readonly resets: PullResets
  readonly goneTopics: MissingTopics
  readonly cutQueues: Pick<TruncatedQueues, 'met'>
  readonly commits: Pick<OffsetCommits, 'isOpen' | 'offer'>
  readonly rotten: Pick<CorruptMessages, 'behind'>
  readonly members: SuggestDeps['members']
  /** Answers that wait to leave: see `RemotingServer`. */
  readonly answers: { readonly isBackedUp: boolean }
  readonly stats: Pick<BrokerStats, 'got' | 'getMissed'>
  readonly clock: Clock
  readonly recover: Recover
  readonly options: PullChecksDeps['options'] & {
    readonly longPollingEnable: boolean
    readonly shortPollingTimeMills: number
    readonly maxTransferBytesOnMessageInMemory: number
    readonly maxTransferCountOnMessageInMemory: number
    readonly slaveReadEnable: boolean
    readonly slowPullBytes: number
  }
}

/** A pull that was checked, on its way or parked. */
interface Pull extends CheckedPull {
  readonly header: PullMessageRequestHeader
  readonly call: Call
  /** Where it looks from: what was found not to match is not looked at again. */
  readonly queueOffset: number
  /** It waited before: what arrives and does not match does not end its wait. */
  readonly isResumed: boolean
  /** Until when it may wait; undefined: not at all. */
  readonly deadlineMs: number | undefined
  /** Of what is read for it, until the answer has left. */
  readonly loan: Loan
}

export function pullMessage(deps: PullMessageDeps): Route<unknown>[] {
  const { topics, clients, store, hold, leadership, clock, options } = deps
  const checkPull = pullChecks(deps)

  return [
    route({ code: RequestCode.PULL_MESSAGE, request: PullMessageRequestHeader, handle }),
    route({ code: RequestCode.LITE_PULL_MESSAGE, request: PullMessageRequestHeader, handle }),
  ]

  function handle(header: PullMessageRequestHeader, call: Call): undefined {
    if (awaitsHeartbeat(header) && deps.subscriptionWaits.wait(header.consumerGroup, () => resumed(header, call)))
      return
    begin(header, call)
  }

  function resumed(header: PullMessageRequestHeader, call: Call): void {
    try {
      begin(header, call)
    } catch (error) {
      fail(deps.recover, call, error)
    }
  }

  /** A pull that may wait, of a subscription that only its client's heartbeat can tell. */
  function awaitsHeartbeat({ sysFlag, consumerGroup, topic }: PullMessageRequestHeader): boolean {
    if ((sysFlag & PullFlag.suspend) === 0 || (sysFlag & PullFlag.subscription) !== 0) return false
    return topics.get(topic) !== undefined && clients.subscription(consumerGroup, topic) === undefined
  }

  function begin(header: PullMessageRequestHeader, call: Call): void {
    const pull = check(header, call)
    if (bringsOffset(header)) {
      const { topic, consumerGroup: group, queueId, commitOffset: queueOffset } = header
      const said = { topic, group, queueId, queueOffset }
      if (!deps.resets.outdates(said)) deps.commits.offer(said)
    }
    run(pull, pull.deadlineMs !== undefined)
  }

  /**
   * Whether the offset that a pull brings is taken. Consumers say theirs every few seconds, too: a leader that gives
   * leadership away need not refuse the pull for it, and from a follower it would come behind what they told the leader since.
   */
  function bringsOffset({ sysFlag, commitOffset }: PullMessageRequestHeader): boolean {
    return (sysFlag & PullFlag.commitOffset) !== 0 && commitOffset >= 0 && leadership.isReady && deps.commits.isOpen
  }

  /** A parked pull is checked like a new one: its topic may be deleted, its subscription changed. */
  function again({ header, call, deadlineMs, queueOffset }: Pull, mayPark: boolean): void {
    // Nobody is there to be answered, and what is read for nobody would count as consumed.
    if (call.connection.closed) return
    let pull: Pull
    try {
      pull = check(header, call)
    } catch (error) {
      return fail(deps.recover, call, error)
    }
    run({ ...pull, deadlineMs, queueOffset, isResumed: true }, mayPark)
  }

  function run(pull: Pull, mayPark: boolean): void {
    const { header, call, tagsCodes, accept } = pull
    const { topic, queueId, consumerGroup: group } = header
    // By where its consumer is: that knows nothing of what was passed over since.
    const wanted =
      deps.resets.elsewhere({ topic, group, queueId, queueOffset: header.queueOffset }) ??
      deps.goneTopics.elsewhere(header, call.connection)
    if (wanted !== undefined) {
      const { min, max } = store.queueBounds(topic, queueId) ?? { min: 0, max: 0 }
      return respond(pull, emptyResult('tooSmall', wanted, min, max), offsetReset)
    }
    // One message always goes.
    const maxBytes = deps.answers.isBackedUp ? 1 : options.maxTransferBytesOnMessageInMemory
    const request: PullRequest = {
      topic: header.topic,
      queueId: header.queueId,
      queueOffset: pull.queueOffset,
      maxCount: Math.max(1, Math.min(header.maxMsgNums, options.maxTransferCountOnMessageInMemory)),
      maxBytes: Math.min(header.maxMsgBytes ?? maxBytes, maxBytes),
      tagsCodes,
      accept,
      loan: pull.loan,
    }
    const result = store.pull(request)
    if (!(result instanceof Promise)) return finish(pull, result, mayPark)
    result
      .catch((error: unknown) => deps.rotten.behind(request, error))
      .then(
        (read) => finish(pull, read, mayPark),
        (error: unknown) => fail(deps.recover, call, error),
      )
  }

  function finish(pull: Pull, result: PullResult, mayPark: boolean): void {
    const { header } = pull
    // A node that may be behind does not know where the queue ends: the offset asked for may be right, and answering
    // PULL_OFFSET_MOVED would make the client store a lower one and consume again.
    const isBehind = beyondTheEnd.has(result.status) && !leadership.isReady
    const outcome = isBehind ? behind : outcomeOf(result.status, pull.queueOffset)
    if (outcome.code === ResponseCode.PULL_OFFSET_MOVED && beyondTheEnd.has(result.status)) {
      const { topic, queueId } = header
      deps.cutQueues.met({ topic, queueId, readTo: pull.queueOffset, end: result.maxQueueOffset })
    }
    if (outcome.isEmpty && mayPark && park(pull)) return
    const isPassedOver = result.status === 'noMatched' && result.nextQueueOffset >= result.maxQueueOffset
    if (pull.isResumed && isPassedOver && park({ ...pull, queueOffset: result.nextQueueOffset })) return
    if (outcome.code === ResponseCode.SUCCESS) {
      deps.stats.got(header.topic, header.consumerGroup, result.count, result.bytes)
    } else deps.stats.getMissed()
    respond(pull, result, outcome)
  }

  function respond(pull: Pull, result: PullResult, outcome: Outcome): void {
    const { header, call, topic, group, queueOffset, loan } = pull
    // Its consumer stays where it is.
    const isBehind = outcome === behind
    const nextBeginOffset = isBehind ? queueOffset : result.nextQueueOffset
    deps.pullOffsets.record({
      topic: header.topic,
      group: header.consumerGroup,
      queueId: header.queueId,
      queueOffset: nextBeginOffset,
    })
    call.respond({
      code: outcome.code,
      remark: outcome.name,
      header: {
        suggestWhichBrokerId: suggestBroker(deps, group, result),
        nextBeginOffset,
        minOffset: result.minQueueOffset,
        maxOffset: isBehind ? Math.max(queueOffset, result.maxQueueOffset) : result.maxQueueOffset,
        topicSysFlag: topic.topicSysFlag,
        groupSysFlag: group.groupSysFlag,
      },
      body: result.status === 'found' ? result.slices : undefined,
      loan,
    })
  }

  /** Parks the pull, or runs it again because a message came while the disk was read. False: it may not wait. */
  function park(pull: Pull): boolean {
    const { header, deadlineMs } = pull
    if (deadlineMs === undefined || deadlineMs <= clock.monotonicMs()) return false
    // What it looked at and did not want.
    pull.loan.end()
    const end = store.queueBounds(header.topic, header.queueId)?.max ?? 0
    if (end > pull.queueOffset) {
      run(pull, false)
      return true
    }
    const isParked = hold.park(header.topic, header.queueId, {
      queueOffset: pull.queueOffset,
      tagsCodes: pull.tagsCodes,
      deadlineMs,
      resume: (mayPark) => again(pull, mayPark),
    })
    // Who hears that there is nothing asks again at once, thousands of times a second; who hears this, after a second or more.
    if (!isParked) fail(deps.recover, pull.call, refusal('BROKER_BUSY', `${hold.parkedCount} pulls wait for messages`))
    return true
  }

  function check(header: PullMessageRequestHeader, call: Call): Pull {
    const { topic, group, tagsCodes, accept } = checkPull(header, call)
    const { queueOffset } = header
    const deadlineMs = deadlineOf(header, call)
    return {
      header,
      call,
      topic,
      group,
      tagsCodes,
      accept,
      queueOffset,
      isResumed: false,
      deadlineMs,
      loan: new Loan(),
    }
  }

  function deadlineOf(header: PullMessageRequestHeader, call: Call): number | undefined {
    if ((header.sysFlag & PullFlag.suspend) === 0) return undefined
    const waitMs = options.longPollingEnable ? header.suspendTimeoutMillis : options.shortPollingTimeMills
    return clock.monotonicMs() + waitingTime(waitMs, call)
  }
}
