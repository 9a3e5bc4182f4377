import { expect, test } from 'vitest'
import { expectRecovery } from '../../sim/node/recovery-phase.ts'
import { addressOf } from '../../sim/node/machine.ts'
import { leaveUnsynced, loseMachine } from '../../sim/node/missing-machine.ts'
import { tearDown, createHarness, type Harness } from '../../sim/node/harness.ts'
import { RequestCode } from '../../src/remoting/codes.ts'

const zeroRandom = { next: () => 0, integer: (from: number) => from }

/** Builds a group in which two nodes lose unsynced writes to a power loss while the third is stalled. */
async function divergedGroup(): Promise<Harness> {
  const harness = createHarness({
    seed: 1,
    nodes: 3,
    modes: { flush: 'async', replication: 'sync' },
    losesCommits: true,
    victim: 0,
    features: [],
  })
  const { cluster, host, victim, messages, tables } = harness
  await cluster.startNameServers()
  for (const machine of cluster.machines) cluster.boot(machine)
  const prepared = messages.prepare().then(() => tables.prepare())
  void prepared.then(() => {
    messages.start()
    tables.start()
  })
  const settings = { code: RequestCode.UPDATE_BROKER_CONFIG, body: Buffer.from('maxMessageSize=12345') }
  void host.retryForever(() => host.invoke(addressOf(victim), settings))
  await cluster.run(3_000)
  await leaveUnsynced(harness)
  loseMachine(harness, zeroRandom)
  return harness
}

const hasArchivedLog = ({ victim }: Harness): boolean =>
  [...victim.disk.names.keys()].some((path) => path.includes('/archive/'))

test('a returning node whose log diverged during an unsafe recovery resyncs from the group', async () => {
  const harness = await divergedGroup()
  const { cluster, host, victim } = harness
  await expectRecovery(harness)
  expect(hasArchivedLog(harness)).toBe(true)
  // The process is not restarted, so runtime configuration changes are kept.
  const response = host.invoke(addressOf(victim), { code: RequestCode.GET_BROKER_CONFIG })
  let text = ''
  void response.then(({ body }) => {
    text = String(body)
  })
  await cluster.run(cluster.scheduler.nowMs + 5_000, () => text !== '')
  expect(text).toContain('maxMessageSize=12345')
  await tearDown(harness)
})

test('a diverged node shuts down cleanly if it is closed while resyncing', async () => {
  const harness = await divergedGroup()
  const { cluster, operator, victim } = harness
  const broker = victim.process?.broker
  cluster.scheduler.after(5_000, () => operator.recover())
  expect(await cluster.run(cluster.scheduler.nowMs + 20_000, () => hasArchivedLog(harness))).toBe(true)
  // Detach the process so that the cluster does not report its exit as a violation.
  victim.process = undefined
  const events: string[] = []
  void broker?.close().then(() => events.push('closed'))
  void broker?.ended.then((reason) => events.push(String(reason)))
  await cluster.run(cluster.scheduler.nowMs + 20_000, () => events.length === 2)
  expect(events.sort()).toEqual(['closed', 'undefined'])
  await tearDown(harness)
})
