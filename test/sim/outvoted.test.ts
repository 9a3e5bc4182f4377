import { expect, test } from 'vitest'
import { expectCalm } from '../../sim/node/calm.ts'
import { addressOf } from '../../sim/node/machine.ts'
import { leaveUnsynced, loseOne } from '../../sim/node/missing-machine.ts'
import { clearAway, makeScene, type Scene } from '../../sim/node/scene.ts'
import { RequestCode } from '../../src/remoting/codes.ts'

const always = { next: () => 0, integer: (from: number) => from }

/** Nodes that lost unsynced writes with their power, and one that stood still meanwhile. */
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

test('a node that comes back with what the others lost with their power, and went on without, takes what they have', async () => {
  const scene = await parted()
  const { cluster, host, unlucky } = scene
  await expectCalm(scene)
  expect(hasBegunAnew(scene)).toBe(true)
  // Its process lives on, and so does what was changed there while it ran.
  const shown = host.invoke(addressOf(unlucky), { code: RequestCode.GET_BROKER_CONFIG })
  let text = ''
  void shown.then(({ body }) => (text = String(body)))
  await cluster.run(cluster.scheduler.nowMs + 5_000, () => text !== '')
  expect(text).toContain('maxMessageSize=12345')
  await clearAway(scene)
})

test('a node that is stopped while it begins anew ends, and leaves its folder', async () => {
  const scene = await parted()
  const { cluster, operator, unlucky } = scene
  const broker = unlucky.process?.broker
  cluster.scheduler.after(5_000, () => operator.recover())
  expect(await cluster.run(cluster.scheduler.nowMs + 20_000, () => hasBegunAnew(scene))).toBe(true)
  // From here on its end is no event of the cluster.
  unlucky.process = undefined
  const ends: string[] = []
  void broker?.close().then(() => ends.push('closed'))
  void broker?.ended.then((reason) => ends.push(String(reason)))
  await cluster.run(cluster.scheduler.nowMs + 20_000, () => ends.length === 2)
  expect(ends.sort()).toEqual(['closed', 'undefined'])
  await clearAway(scene)
})
