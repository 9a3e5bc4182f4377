/** Builds the features of an open node from its parts, and serves their metrics. */
import type { Declared } from '../broker/foundation/api/feature.ts'
import type { NodeContext, Services, Tables } from '../broker/features.ts'
import { isOnlyCopy } from '../broker/foundation/maintenance/sole-replica.ts'
import { metricsText } from '../broker/management/metrics/broker-metrics.ts'
import type { ReplicatedState } from '../broker/foundation/node/replicated-state.ts'
import { RunningFeatures } from '../broker/foundation/node/running-features.ts'
import { ThreadSandbox } from '../filter/script/thread-sandbox.ts'
import { RemotingSource } from '../gateway/mirror/remoting-source.ts'
import {
  areLeaderless,
  clusterGroupsLookup,
  groupHostsLookup,
  listedMaster,
  routeLookup,
  topicBrokersLookup,
} from '../gateway/remoting/route-lookup.ts'
import type { Clock } from '../lib/clock.ts'
import { RateLimitedLogger } from '../lib/rate-limited-logger.ts'
import { uniqueIdGenerator } from '../message/message-id.ts'
import { nodeSockets } from '../net/sockets.ts'
import type { NodeStatus } from '../net/status/node-status.ts'
import { tlsMetrics } from '../net/tls/status.ts'
import type { NodeCore } from './node-core.ts'
import { identityOf, masterHostLookup } from './node-identity.ts'
import type { NodeNetwork } from './node-network.ts'
import { nodeRuntime } from './node-runtime.ts'
import type { NodeState } from './node-state.ts'
import type { ProtocolGateways } from './protocol-gateways.ts'
import { type BrokerParts, featuresOf, namesrvsOf } from './running-broker.ts'
import { openObjectStore } from '../object-store/open.ts'
import { FlushBarrier } from '../broker/foundation/cluster/flush-barrier.ts'

export interface NodeServicesDeps
  extends Pick<
    NodeContext,
    | 'options'
    | 'configuration'
    | 'leadership'
    | 'budgets'
    | 'authThrottle'
    | 'otherGroups'
    | 'fatal'
    | 'nameServerStates'
  > {
  readonly parts: BrokerParts
  readonly localClock: Clock
  readonly state: NodeState
  readonly replicated: ReplicatedState<Tables>
  readonly core: NodeCore
  readonly network: NodeNetwork
  readonly gateways: Pick<ProtocolGateways, 'metrics' | 'connections'>
  readonly namesrvRejections: () => NodeStatus['namesrvRejections']
}

export type NodeServices = RunningFeatures<NodeContext & Tables & Services & { readonly declared: Declared }>

export function startServices(deps: NodeServicesDeps): NodeServices {
  const { parts, state, replicated } = deps
  const { peers } = deps.network
  const { tables } = replicated
  const bootTimestampMs = parts.clock.nowMs()
  const context: NodeContext = {
    ...contextOf(deps),
    nodeRuntime: () =>
      nodeRuntime({
        ...deps,
        ...services.provided,
        state,
        bootTimestampMs,
        tables,
        peerRejections: peers.rejections,
        dialFailures: peers.dialFailures,
      }),
  }
  const services: NodeServices = new RunningFeatures(featuresOf(parts), context, replicated.provisions)
  connect(deps, services)
  serveMetrics(deps, services)
  return services
}

function contextOf(deps: NodeServicesDeps): Omit<NodeContext, 'nodeRuntime'> {
  const { options, parts, state, replicated, core, network, leadership } = deps
  const { clock, random, log } = parts
  const { replica } = core
  const { peers } = network
  const { damagedFrames } = network.listeners
  const { tables, ledger, owners } = replicated
  const identity = identityOf(options)
  const namesrvs = { client: network.client, namesrvs: namesrvsOf(options, parts) }
  const flushBarrier = new FlushBarrier({
    mode: tables.mode,
    featureLevel: tables.featureLevel,
    replica,
    proposals: core.proposals,
  })
  return {
    ...deps,
    flushBarrier,
    otherGroups: flushBarrier.guardCalls(deps.otherGroups),
    identity,
    clock,
    random,
    log,
    uniqueId: uniqueIdGenerator({ clock, random, ip: identity.storeHost.ip, pid: parts.pid }),
    warnings: new RateLimitedLogger(parts),
    createSandbox: parts.createSandbox ?? (() => new ThreadSandbox(clock)),
    openObjectStore: parts.openObjectStore ?? ((url, timeout) => openObjectStore(url, { clock, ...timeout })),
    proposals: core.proposals,
    replica,
    machine: core.machine,
    counters: core.counters,
    isQueueClosed: replicated.isQueueClosed,
    isFenced: replicated.isFenced,
    members: core.members,
    slaveAcks: core.slaveAcks,
    latencies: { commit: core.pending.commitLatency, fsync: state.slowDisk.latency },
    isInstallingSnapshot: () => core.isInstallingSnapshot,
    drain: (withinMs) => core.drain(withinMs),
    store: state.store,
    timerIndex: state.timers,
    isOnlyCopy: () => isOnlyCopy(replica.status(), peers.ids, state.log.corruptRanges()),
    ledger,
    owners,
    plainAcl: parts.plainAcl,
    clusterSecret: parts.clusterSecret,
    acceptsAnyNode: parts.acceptsAnyNode,
    certificates: parts.certificates,
    peers,
    forwarder: network.forwarder,
    locator: network.locator,
    clients: network.clients,
    relay: network.relay,
    responses: network.server,
    nameServers: namesrvs.namesrvs,
    probeNameServer: network.namesrvProbe.probe,
    hardStateSaves: core.hardStateSaves,
    areProposalsStarved: () => core.pending.isStarved,
    balancerChecks: () => network.balancerChecks.count,
    canOpenFile: parts.canOpenFile ?? (() => true),
    openSource: (access, brokerName) =>
      new RemotingSource({ sockets: parts.plainSockets ?? nodeSockets, damagedFrames, clock, log }, access, brokerName),
    areLeaderless: (brokerNames) => areLeaderless(namesrvs, brokerNames),
    listGroups: clusterGroupsLookup(namesrvs, identity.clusterName),
    lookUpRoute: routeLookup(namesrvs),
    brokersOf: topicBrokersLookup(namesrvs),
    groupHosts: groupHostsLookup(namesrvs),
    masterHost: masterHostLookup({
      ...parts,
      options,
      leadership,
      listedMaster: () => listedMaster(namesrvs, options.brokerName),
    }),
    metadataDigest: () => replicated.digest(),
  }
}

/** Gives the parts of the node, which were built first, what they need from the services. */
function connect({ core, network }: NodeServicesDeps, { provided }: NodeServices): void {
  core.spaceRefusal = provided.retention.admission.spaceRefusal.bind(provided.retention.admission)
  const { unknownOutcomes } = provided.writePath
  network.dispatcher.unknownOutcomes = unknownOutcomes
  unknownOutcomes.sharedIds = network.threads?.unknownIds
  network.forwarder.refusalOf = (topic, properties, error) => {
    provided.stats.rejected(error)
    return unknownOutcomes.errorFor(topic, properties, error)
  }
  network.onFailed((error, count) => provided.stats.rejected(error, count))
  const { fitness } = provided.group
  fitness.onChange(() => {
    // The held pulls end, so that their clients repeat them and this node can forward them.
    if (fitness.isShedding) provided.polls.wakeAll(undefined, false)
    network.setShedding(fitness.isShedding)
  })
}

function serveMetrics(deps: NodeServicesDeps, { provided }: NodeServices): void {
  const { parts, network, gateways } = deps
  network.metrics?.serve({
    metrics: () =>
      metricsText({ ...provided, authFailures: deps.authThrottle.counts }, [
        ...provided.declared.metrics(),
        ...gateways.metrics(),
        ...(network.threads?.pool.metrics() ?? []),
        network.listeners.damagedFrames.metric,
        ...tlsMetrics(parts.certificates?.status),
      ]),
    async notReadyReason() {
      // Unreachable name servers are ignored: their outage must not take every broker out of service.
      const [first] = deps.namesrvRejections()
      if (first !== undefined) return `name server ${first.namesrv} rejects this node: ${first.reason}`
      return (await provided.group.fitness.notReadyReason()) ?? provided.cluster.absence
    },
  })
}
