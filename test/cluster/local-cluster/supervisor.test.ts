import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { expect, onTestFinished, test } from 'vitest'
import { planCluster, portsFrom } from '../../../src/local-cluster/cluster-plan.ts'
import { isServing, describeUnreadyNodes } from '../../../src/local-cluster/readiness.ts'
import { supervise } from '../../../src/local-cluster/supervisor.ts'
import { ManualClock } from '../../support/manual-clock.ts'

const at = { flush: undefined, replication: undefined, clusterName: 'C', ports: portsFrom(10_911) } as const

const node = (id: string) => ({ broker: 'broker-a', id })

test('reports the missing nodes every ten seconds while the cluster starts', () => {
  const dir = mkdtempSync(`${tmpdir()}/raftmq-test-`)
  onTestFinished(() => rmSync(dir, { recursive: true, force: true }))
  const clock = new ManualClock()
  const lines: string[] = []
  const supervisor = supervise({
    nodes: planCluster({ ...at, nodes: 1, brokers: 1, dir }),
    writeConfig: () => {
      throw new Error('no file')
    },
    restart: true,
    verbose: false,
    clock,
    onRemoved: () => undefined,
    print: (line) => lines.push(line),
  })
  onTestFinished(() => supervisor.kill())
  clock.advance(9_999)
  expect(lines).toEqual([])
  clock.advance(1)
  expect(lines).toEqual(['still starting after 10 s: broker-a n0 is not running; see the node.log files for details'])
  clock.advance(10_000)
  expect(lines[1]).toMatch(/^still starting after 20 s/)
})

test('lists running nodes only until they are ready', () => {
  const status = { role: 'follower', term: 1, leader: null, isReady: false, mode: null, isDiskFull: false } as const
  expect(
    describeUnreadyNodes([
      { plan: node('n0'), status },
      { plan: node('n1'), status: { ...status, leader: 'n2', isReady: true } },
      { plan: node('n2'), status: { ...status, role: 'leader', leader: 'n2' } },
      { plan: node('n3'), status: undefined, pid: 1 },
    ]),
  ).toBe('broker-a n0 has no leader, broker-a n2 is a leader but not ready, broker-a n3 is starting')
})

test('ignores a node that was removed from its group during start-up', () => {
  const mode = { flush: 'sync', replication: 'sync' } as const
  const status = { role: 'leader', term: 1, leader: 'n0', isReady: true, mode, isDiskFull: false } as const
  const nodes = [
    { plan: node('n0'), status },
    { plan: node('n1'), status: undefined, isRemoved: true },
  ]
  expect(describeUnreadyNodes(nodes)).toBe('')
  expect(isServing(nodes)).toBe(true)
})
