/** Tiered storage: topics that outlive the log in an object store (docs/operations/retention.md). */
import { ACTIVITIES, StoreAccess, type TierReport } from '../../../domain/tier-report.ts'
import { commandWord } from '../../../lib/command-word.ts'
import { collectPaced } from '../../../lib/pacing.ts'
import { defineFeature } from '../../foundation/api/feature.ts'
import type { Backups } from '../../foundation/maintenance/backups.ts'
import { manifestCommands, ManifestTable, TieredTopics } from './manifest.ts'
import { tierOperations } from './operations.ts'
import { PageCache } from './page-cache.ts'
import { TierReader } from './reader.ts'
import { Remote, type RemoteDeps, type TierBase } from './remote.ts'
import { TierService } from './service.ts'
import { wantsTier } from './worker.ts'
import { beginCommand } from './session.ts'

export interface TierDeps extends Omit<TierBase & RemoteDeps, 'remote'> {
  readonly backups: Backups
}

/** The peer RPC that returns a member's `StoreAccess`. */
const METHOD = 'tier'
const TIMEOUT_MS = 1_500
const HOUR_MS = 3_600_000
/** These states suggest that a member has a different store, or none, and so could not serve the uploaded messages. */
const MISCONFIGURED = new Set(['unconfigured', 'mismatch', 'unchecked'])

const sum = (values: readonly number[]): number => values.reduce((a, b) => a + b, 0)

function createTier(deps: TierDeps) {
  const { manifest, tieredTopics, store, logHolds, retentionPolicy, peers, options } = deps
  const remote = new Remote(deps)
  const cache = new PageCache({ ...deps, remote })
  const service = deps.listen(new TierService({ ...deps, remote }))
  const isUsed = (): boolean => options.tierUrl !== undefined || tieredTopics.size > 0
  const total = (field: 'objects' | 'storedBytes'): number => sum(manifest.roots.map((root) => root[field]))

  /** A member that does not answer is not waited for. */
  async function isMisconfigured(): Promise<boolean> {
    const ask = (id: string) => peers.sendRequest(id, { method: METHOD, timeoutMs: TIMEOUT_MS }).catch(() => undefined)
    const all = [remote.access, ...(await Promise.all(peers.ids.map(ask))).map((response) => response?.meta)]
    return all.some((access) => StoreAccess(access) && MISCONFIGURED.has(access.state))
  }

  function* queues(): Generator<{ readonly topic: string; readonly queueId: number }> {
    for (const [topic] of tieredTopics.all()) for (const queueId of store.queueIds(topic)) yield { topic, queueId }
  }

  const report = (): TierReport => ({
    ...remote.access,
    failures: remote.problems,
    prefix: manifest.current?.prefix,
    topics: tieredTopics.size,
    objects: total('objects'),
    storedBytes: total('storedBytes'),
    missingObjects: service.worker.current?.missingObjects ?? 0,
    pendingBytes: service.pendingBytes,
    heldUntilMs: manifest.current?.holds.at(-1)?.untilMs,
    heldFor: deps.backupStores.all().sort((a, b) => a.sinceMs - b.sinceMs)[0],
    otherWriters: (service.worker.current?.otherWriters ?? []).map(({ writer, publishedMs }) => ({
      writer,
      publishedMs,
    })),
  })

  // A backup has the manifest but not the objects. It therefore adds a hold, which keeps the objects even after this
  // group stops using them.
  deps.backups.beforeOpen = async () => {
    const { proposals, replica } = deps
    if (options.tierUrl === undefined && manifest.current === undefined) return
    // A hold can be added only to a manifest that this group has begun. It has none before its first tiered topic, or
    // right after a restore.
    if (manifest.current?.logId !== (replica.clusterId ?? '')) await proposals.command(beginCommand(deps))
    await proposals.command(manifestCommands.hold(options.tierBackupHoldHours * HOUR_MS))
  }
  deps.backups.findExternal = async () => {
    const counts = await collectPaced(deps.clock, queues(), ({ topic, queueId }) =>
      store.queue(topic, queueId).count(0, store.localMin(topic, queueId)),
    )
    const externalMessages = sum(counts)
    if (externalMessages === 0) return { externalMessages }
    return { externalMessages, externalStore: [remote.access.url, manifest.current?.prefix].filter(Boolean).join('/') }
  }
  peers.handle(METHOD, () => Promise.resolve({ meta: remote.access }))
  store.addOlderMessages(new TierReader({ ...deps, remote, cache }))
  retentionPolicy.extend({
    name: 'tier',
    keeps: (topic) => tieredTopics.get(topic.topicName) !== undefined || wantsTier(deps, topic),
  })
  logHolds.addPin({
    reason: 'a member cannot read tiered storage; give all members the same tierUrl (raftmq tier status)',
    offset: async () => (manifest.roots.length > 0 && (await isMisconfigured()) ? 0 : Infinity),
  })
  logHolds.addPin({
    reason: 'they are not uploaded to tiered storage yet (raftmq tier status)',
    offset: () => service.pinnedOffset(),
  })
  logHolds.addPin({
    reason: 'their objects are not verified in tiered storage (raftmq tier status)',
    isFinalCheck: true,
    offset: (wanted) => service.verifiedOffset(wanted),
  })
  return { remote, cache, service, isUsed, total, report }
}

export const tierFeature = defineFeature({
  directory: 'extensions/tier',
  operations: tierOperations,

  tables({ backupStores }: Pick<TierDeps, 'backupStores'>) {
    const tieredTopics = new TieredTopics()
    return { tieredTopics, manifest: new ManifestTable(tieredTopics, backupStores) }
  },

  services: (deps: TierDeps) => ({ tier: createTier(deps) }),

  handlers: ({ tier }) => ({
    releaseTierWriter: ({ writer, force = false }) => tier.service.release(writer, force, false),
    checkTierRelease: ({ writer, force = false }) => tier.service.release(writer, force, true),
  }),

  status: ({ tier }) => (tier.isUsed() ? { tier: tier.report() } : {}),

  *remains({ tieredTopics, store, identity }) {
    for (const [topic] of tieredTopics.all()) {
      const counts = store.queueIds(topic).map((queueId) => store.queue(topic, queueId).count())
      yield {
        kind: 'messages of tiered topics',
        name: topic,
        count: sum(counts),
        remedy: `wait until they expire, or give them up: raftmq topic purge ${commandWord(topic)} --all --broker ${identity.brokerName}`,
      }
    }
  },

  metrics: [
    {
      name: 'raftmq_tier_up',
      type: 'gauge',
      help: 'Whether this node reaches the object store of its group. Absent without tiered storage',
      samples: ({ tier }) =>
        tier.isUsed() && tier.remote.access.state !== 'unchecked'
          ? [{ value: Number(tier.remote.access.state === 'ok') }]
          : [],
    },
    {
      name: 'raftmq_tier_pending_bytes',
      type: 'gauge',
      help: 'Bytes in sealed segments that cannot be deleted until their tiered messages are uploaded',
      samples: ({ tier }) => (tier.isUsed() ? [{ value: tier.service.pendingBytes }] : []),
    },
    {
      name: 'raftmq_tier_stored_bytes',
      type: 'gauge',
      help: 'Size of the objects in the manifest of the group',
      samples: ({ tier }) => (tier.isUsed() ? [{ value: tier.total('storedBytes') }] : []),
    },
    {
      name: 'raftmq_tier_objects',
      type: 'gauge',
      help: 'Objects in the manifest of the group',
      samples: ({ tier }) => (tier.isUsed() ? [{ value: tier.total('objects') }] : []),
    },
    {
      name: 'raftmq_tier_cache_bytes',
      type: 'gauge',
      help: 'Memory of the cache of tiered storage',
      samples: ({ tier }) => (tier.isUsed() ? [{ value: tier.cache.bytes }] : []),
    },
    {
      name: 'raftmq_tier_transferred_bytes_total',
      type: 'counter',
      help: 'Bytes that this node has exchanged with the object store, by `direction`: upload or download',
      samples: ({ tier }) =>
        Object.entries(tier.isUsed() ? tier.remote.transferredBytes : {}).map(([direction, value]) => ({
          labels: { direction },
          value,
        })),
    },
    {
      name: 'raftmq_tier_failures_total',
      type: 'counter',
      help: 'Failed attempts to use tiered storage, by `activity`: upload, read, verification or cleanup',
      samples: ({ tier }) =>
        (tier.isUsed() ? ACTIVITIES : []).map((activity) => ({
          labels: { activity },
          value: tier.remote.failures[activity],
        })),
    },
    {
      name: 'raftmq_tier_damaged_reads_total',
      type: 'counter',
      help: 'Reads from the object store that found an object missing or with a wrong checksum',
      samples: ({ tier }) => (tier.isUsed() ? [{ value: tier.remote.damagedReads }] : []),
    },
  ],
})
