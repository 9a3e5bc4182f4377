import { expect, test } from 'vitest'
import { addressOf } from '../../sim/node/machine.ts'
import { present } from '../../src/lib/assert.ts'
import { idleGroup } from './scripted-requests.ts'

/** Those that a node of the previous release always reports. Its tools read them. */
const ROWS = `
  nodeId pid dataDirectory nowMs hasClusterSecret tls unfitMembers version featureLevel supportedFeatureLevel role term
  leader elections clusterId mode.flush mode.replication mode.flushing unreplicatedBytes inFlightBytes tailCacheBytes
  isSynced trusted electedUncleanly startIndex lastIndex commitIndex stableIndex durableIndex appliedIndex voters
  learners endOffset flushedOffset bytesOnDisk corruptRanges namesrvsRejecting namesrvRejections fullBudgets
  peerRejections dialFailures overriddenSettings hasBuiltInAge failingTasks diskFull followers losses declaredTerm
  truncatedQueues corruptMessages resentMessages fsyncP50Ms fsyncP99Ms latency.send latency.commit latency.fsync`

test('a node reports every row that the tools of the previous release read', async () => {
  const { cluster, host, run } = await idleGroup({ nodes: 3 })
  const runtime = await run(host.admin.runtimeInfo(addressOf(present(cluster.leader, 'a leader'))))
  expect(ROWS.match(/\S+/g)?.filter((row) => !runtime.has(`raftmq.${row}`))).toEqual([])
})
