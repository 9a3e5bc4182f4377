import { expect, test } from 'vitest'
import { readNodes } from '../../../src/client/admin/base/node-statuses.ts'
import { parseNodeStatus, type StatusReport, statusRows } from '../../../src/net/status/node-status.ts'
import { statusOf } from '../../support/node-status.ts'

test('writes each kind of row as the previous release reads it, and reads it back', () => {
  const report = {
    role: 'leader',
    term: 7,
    trusted: false,
    voters: ['n0', 'n1'],
    learners: [],
    mode: { flush: 'sync', flushing: true },
    fsyncP50Ms: 1.5,
    latency: { send: [0, 3] },
    peerRejections: [{ peer: 'n1', reason: 'another secret' }],
    overriddenSettings: { fileReservedTime: '48' },
  } satisfies StatusReport
  const rows = new Map(statusRows({ ...report, leader: null, tls: null, mainThreadCpuMs: undefined }))
  expect(Object.fromEntries(rows)).toEqual({
    'raftmq.role': 'leader',
    'raftmq.term': '7',
    'raftmq.trusted': 'false',
    'raftmq.voters': 'n0,n1',
    'raftmq.learners': '',
    'raftmq.mode.flush': 'sync',
    'raftmq.mode.flushing': 'true',
    'raftmq.fsyncP50Ms': '1.50',
    'raftmq.latency.send': '0,3',
    'raftmq.peerRejections': '[{"peer":"n1","reason":"another secret"}]',
    'raftmq.overriddenSettings': '{"fileReservedTime":"48"}',
    'raftmq.leader': '',
    'raftmq.tls': '',
  })
  expect(parseNodeStatus(rows)).toMatchObject({ ...report, leader: '', tls: undefined, isStock: false })
})

test('a stock broker has the rows of RocketMQ, and no problem', () => {
  const status = statusOf({}, { commitLogDiskRatio: '0.25', bootTimestamp: 'soon', putTps: '0.0 0.0 0.0' })
  expect(status).toMatchObject({ isStock: true, commitLogDiskRatio: 0.25, bootTimestamp: undefined })
  expect(status).toMatchObject({ isSynced: true, trusted: true, diskFull: false, hasClusterSecret: true, losses: [] })
})

test('ignores the rows, members and reports of a later release', () => {
  const status = statusOf({
    role: 'leader',
    novel: '{',
    followers: '[{"id":"n1","novel":1}]',
    tier: '{"state":"novel"}',
  })
  expect(status).toMatchObject({ followers: [{ id: 'n1' }], tier: undefined })
})

test('a malformed status is the error of its node, and does not hide the others', async () => {
  const node = { brokerName: 'a', cluster: 'c', brokerId: 0, address: 'h:1', error: undefined }
  const nodes = ['[{', '[]'].map((followers) => ({ ...node, runtime: new Map([['raftmq.followers', followers]]) }))
  expect(await readNodes({ nodes: () => Promise.resolve(nodes) })).toMatchObject([
    { status: undefined, error: expect.stringContaining('malformed response'), errorCode: 'CLIENT_PROTOCOL' },
    { status: { followers: [] }, error: undefined },
  ])
})
