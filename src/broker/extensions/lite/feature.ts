/** Consuming lite topics (RIP-83): one ordered queue for each key of a parent topic. */
import { defineFeature, type TableDeps } from '../../foundation/api/feature.ts'
import { sumOf } from '../../foundation/common/budgets.ts'
import type { ConsumerTables } from '../../foundation/metadata/consumer-offsets.ts'
import { PopProposer } from '../../messaging/pop/pop-proposer.ts'
import { newVisibility } from '../../messaging/pop/invisibility.ts'
import { type Keeper, keeperOf } from '../../messaging/pop/recipients.ts'
import type { WriteGuards } from '../../messaging/produce/write-guards.ts'
import { whileLeading } from '../../foundation/tasks/terms.ts'
import { LiteClients, type LiteClientsDeps } from './clients.ts'
import { LiteCursors } from './cursors.ts'
import { Expiration, type ExpirationDeps } from './expiration.ts'
import type { Binding } from './groups.ts'
import { checkKeyResets, type LiteHandlersDeps, liteHandlers } from './handlers.ts'
import { heldKeys } from './held-keys.ts'
import { KeyHomes, type KeyHomesDeps } from './key-homes.ts'
import { KeyPlacement, type KeyPlacementDeps } from './key-placement.ts'
import { keyRouting, type KeyRoutingDeps } from './key-routing.ts'
import { keyOfId, liteChanges, liteCommands, LiteKeys } from './keys.ts'
import { liteOperations } from './operations.ts'
import { LitePops, type LitePopsDeps } from './pops.ts'
import { LiteProgress } from './progress.ts'
import { type LiteReportsDeps, liteReports } from './reports.ts'
import { LiteSubscriptions, subscriptionCommands } from './subscriptions.ts'

export type LiteDeps = KeyHomesDeps &
  KeyPlacementDeps &
  Omit<LitePopsDeps & LiteClientsDeps & ExpirationDeps, 'liteProposer' | 'liteProgress' | 'liteTotals'> & {
    readonly writeGuards: WriteGuards
    /** Each confirms and renews one kind of ordered pop when a gateway reports its live consumers (`recipients.ts`). */
    readonly popKeepers: Keeper[]
  }

/** Small, because a single change may hold 1,024 messages. */
const PENDING_CHANGES_MAX = 20_000
const CHANGES_PER_ENTRY = 32

export const liteFeature = defineFeature({
  directory: 'extensions/lite',
  operations: liteOperations,
  tables({ topics, groups, offsets, isFenced, applying, clock }: TableDeps & ConsumerTables) {
    const isKnown = ({ topic, group }: Binding): boolean => topics.has(topic) && groups.has(group)
    const cursors = new LiteCursors()
    const keys = new LiteKeys({ cursors, offsets, isKnown, isFenced, applying, clock })
    return {
      liteCursors: cursors,
      liteKeys: keys,
      liteSubscriptions: new LiteSubscriptions({ keys, offsets, isKnown }),
    }
  },
  services(given: LiteDeps) {
    const liteProposer = new PopProposer({
      ...given,
      command: liteCommands.apply,
      maxPending: PENDING_CHANGES_MAX,
      changesPerEntry: CHANGES_PER_ENTRY,
    })
    const deps = { ...given, liteProposer }
    const liteProgress = new LiteProgress(deps)
    deps.progress.register({
      countOf: (binding) => liteProgress.lagOf(binding),
      filterOf: (queue) => liteProgress.filterOf(queue),
      stateOf: (queue, message) => liteProgress.stateOf(queue, message),
    })
    // A key with messages in flight is held by the consumer that received them. Like an ordered pop of a queue, it
    // stays invisible to others for as long as a gateway reports that consumer as connected.
    const { liteKeys } = deps
    deps.popKeepers.push(
      keeperOf({
        heldBy: (id) => liteKeys.heldBy(id),
        flightOf: ({ flight }) => flight,
        async confirm(id) {
          if (liteKeys.heldBy(id).length > 0) await liteProposer.propose(liteChanges.confirm(id))
        },
        renew({ topic, group, id, next, flight }, invisibleMs) {
          const popTimeMs = flight?.popTimeMs ?? 0
          const first = { topic, group, liteTopic: keyOfId(id), queueOffset: next, popTimeMs }
          const flags = { isUncounted: false, includesLater: true, isRenewal: true }
          const hide = liteChanges.hide({ ...first, ...newVisibility(deps, popTimeMs, invisibleMs), ...flags })
          return liteProposer.proposeFor(deps.owners.ownerOf('liteKeys', id), hide)
        },
      }),
    )
    const liteTotals = { deadLetters: 0 }
    const litePops = whileLeading({ ...deps, liteTotals }, LitePops)
    deps.progress.register(heldKeys(deps, litePops))
    const liteClients = whileLeading(deps, LiteClients)
    const liteExpiration = new Expiration({ ...deps, liteProgress })
    // All messages of a key must be in one broker group, its home, or they would have no order.
    const liteKeyHomes = new KeyHomes(deps, liteExpiration)
    deps.writeGuards.add(liteKeyHomes)
    const liteKeyPlacement = new KeyPlacement(deps, liteKeyHomes)
    return {
      liteProposer,
      liteProgress,
      litePops,
      liteTotals,
      liteClients,
      liteExpiration,
      liteKeyHomes,
      liteKeyPlacement,
    }
  },
  handlers: (deps: LiteHandlersDeps & LiteReportsDeps & KeyRoutingDeps) => ({
    ...liteHandlers(deps),
    ...liteReports(deps),
    claimLiteKey: deps.liteKeyHomes.answer.bind(deps.liteKeyHomes),
  }),
  interceptors: (deps) => [...keyRouting(deps), ...deps.liteKeyPlacement.interceptors, checkKeyResets(deps)],
  budgets: {
    liteKeys: {
      size: 3 / 4,
      remedy: 'acknowledge the messages of lite topics, or lower retryMaxTimes of groups whose keys keep failing',
      deleteRow: (id, { liteProposer }) => liteProposer.propose(liteChanges.drop(id)),
    },
    liteCursors: {
      size: 1 / 12,
      remedy: 'delete unused wildcard groups',
      deleteRow: (id, { liteProposer }) => liteProposer.propose(liteChanges.drop(id)),
    },
    liteSubscriptions: {
      size: 1 / 3,
      remedy: 'unsubscribe from unused lite topics, or use a wildcard group',
      deleteRow: (id, { proposals }) => proposals.command(subscriptionCommands.delete(id)),
    },
  },
  metrics: [
    {
      name: 'raftmq_lite_active_keys',
      type: 'gauge',
      help: 'On the leader: the lite topics of a `topic` that an active `consumer_group` has in flight, retries, or has scanned and not yet consumed',
      samples: ({ litePops, liteKeys }) =>
        Array.from(litePops.current?.dispatchers ?? [], ({ topic, group }) => ({
          labels: { topic, consumer_group: group },
          value: liteKeys.countOf(group),
        })),
    },
    {
      name: 'raftmq_lite_scan_stalled',
      type: 'gauge',
      help: 'On the leader: 1 while a wildcard `consumer_group` cannot take on further keys of a `topic`, because a budget is full or a read fails',
      samples: ({ litePops }) =>
        [...(litePops.current?.dispatchers ?? [])].flatMap(({ topic, group, isWildcard, scanError }) =>
          isWildcard ? { labels: { topic, consumer_group: group }, value: Number(scanError !== undefined) } : [],
        ),
    },
    {
      name: 'raftmq_lite_subscriptions',
      type: 'gauge',
      help: 'Subscriptions of clients to lite topics',
      samples: ({ liteSubscriptions }) => [{ value: sumOf(liteSubscriptions.all(), ({ keys }) => keys.size) }],
    },
    {
      name: 'raftmq_lite_dead_letters_total',
      type: 'counter',
      help: 'Messages of lite topics that this node has moved to dead-letter topics',
      samples: ({ liteTotals }) => [{ value: liteTotals.deadLetters }],
    },
    {
      name: 'raftmq_lite_expired_total',
      type: 'counter',
      help: 'Idle lite topics that this node has removed',
      samples: ({ liteExpiration }) => [{ value: liteExpiration.expired }],
    },
    {
      name: 'raftmq_lite_overdue',
      type: 'gauge',
      help: 'On the leader: the lite topics of a `topic` that are idle beyond lite.topic.expiration, and are kept because they have unconsumed messages',
      samples: ({ liteExpiration }) =>
        Array.from(liteExpiration.lastCheck.current?.overdue ?? [], ([topic, value]) => ({ labels: { topic }, value })),
    },
  ],
})
