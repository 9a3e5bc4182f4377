import { expect, test } from 'vitest'
import { expectCalm } from '../../sim/node/calm.ts'
import { addressOf } from '../../sim/node/machine.ts'
import { leaveUnsynced, loseOne } from '../../sim/node/missing-machine.ts'
import { clearAway, makeScene, type Scene } from '../../sim/node/scene.ts'
import { RequestCode } from '../../src/remoting/codes.ts'

const always = { next: () => 0, integer: (from: number) => from }

/** Builds a group in which two nodes lose unsynced writes to a power loss while the third is stalled. */
async function parted(): Promise<Scene> {
  const scene = makeScene({
    seed: 1,
    nodes: 3,
    modes: { flush: 'async', replication: 'sync' },
    unlucky: 0,
    features: [],
  })
  const { cluster, host, unlucky, messages, tables } = scene
  await cluster.startNameServers()
  for (const machine of cluster.machines) cluster.boot(machine)
  const prepared = messages.prepare().then(() => tables.prepare())
  void prepared.then(() => {
    messages.start()
    tables.start()
  })
  const settings = { code: RequestCode.UPDATE_BROKER_CONFIG, body: Buffer.from('maxMessageSize=12345') }
  void host.patiently(() => host.invoke(addressOf(unlucky), settings))
  await cluster.run(3_000)
  await leaveUnsynced(scene)
  loseOne(scene, always)
  return scene
}

const hasBegunAnew = ({ unlucky }: Scene): boolean =>
  [...unlucky.disk.names.keys()].some((path) => path.includes('/former/'))

test('a returning node whose log diverged during an unsafe recovery resyncs from the group', async () => {
  const scene = await parted()
  const { cluster, host, unlucky } = scene
  await expectCalm(scene)
  expect(hasBegunAnew(scene)).toBe(true)
  // The process is not restarted, so runtime configuration changes are kept.
  const shown = host.invoke(addressOf(unlucky), { code: RequestCode.GET_BROKER_CONFIG })
  let text = ''
  void shown.then(({ body }) => (text = String(body)))
  await cluster.run(cluster.scheduler.nowMs + 5_000, () => text !== '')
  expect(text).toContain('maxMessageSize=12345')
  await clearAway(scene)
})

test('a diverged node shuts down cleanly if it is closed while resyncing', async () => {
  const scene = await parted()
  const { cluster, operator, unlucky } = scene
  const broker = unlucky.process?.broker
  cluster.scheduler.after(5_000, () => operator.recover())
  expect(await cluster.run(cluster.scheduler.nowMs + 20_000, () => hasBegunAnew(scene))).toBe(true)
  // Detach the process so that the cluster does not report its exit as a violation.
  unlucky.process = undefined
  const ends: string[] = []
  void broker?.close().then(() => ends.push('closed'))
  void broker?.ended.then((reason) => ends.push(String(reason)))
  await cluster.run(cluster.scheduler.nowMs + 20_000, () => ends.length === 2)
  expect(ends.sort()).toEqual(['closed', 'undefined'])
  await clearAway(scene)
})
