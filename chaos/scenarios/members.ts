/** Membership changes, with and without node failures. */
import { Admin } from '../../src/client/index.ts'
import { present } from '../../src/lib/assert.ts'
import type { GroupChange } from '../../src/client/index.ts'
import type { NodeProcess } from '../../src/tools/launcher/node-process.ts'
import type { Scenario, Scene } from '../scenario.ts'

const BROKER = 'broker-a'

async function change(scene: Scene, what: GroupChange): Promise<void> {
  const admin = new Admin({ namesrv: scene.cluster.namesrv })
  scene.note(JSON.stringify(what))
  try {
    await admin.changeMembers(BROKER, what)
  } finally {
    admin.close()
  }
}

async function grow(scene: Scene): Promise<NodeProcess> {
  const node = await scene.cluster.add()
  await change(scene, { change: 'add', id: node.id, peerAddress: `127.0.0.1:${node.plan.ports.peer}` })
  await change(scene, { change: 'promote', id: node.id })
  return node
}

async function shrink(scene: Scene, node: NodeProcess): Promise<void> {
  await change(scene, { change: 'remove', id: node.id })
  node.isRemoved = true
  await node.ended
}

/** Kills and restarts the leader shortly after `work` begins. */
async function whileLeaderDies(scene: Scene, work: () => Promise<unknown>): Promise<void> {
  const leader = await scene.cluster.waitForLeader()
  const done = work()
  await scene.sleep(scene.random.integer(0, 60))
  scene.note(`kill -9 ${leader.id} meanwhile`)
  await leader.kill()
  leader.start()
  await done
}

const nothing = (): Promise<void> => Promise.resolve()

export const memberScenarios: readonly Scenario[] = [
  {
    name: 'members-grow-and-shrink',
    family: 'members',
    number: '31',
    hypothesis:
      'A group grows from three nodes to five and shrinks back, removing the leader, without a failed request.',
    fault: async (scene) => {
      await grow(scene)
      await grow(scene)
      await shrink(scene, await scene.cluster.waitForLeader())
      await shrink(scene, await scene.cluster.waitForLeader())
      return nothing
    },
    holdMs: 0,
    recoverWithinMs: 60_000,
    maxGapMs: 1_500,
    answersAll: true,
  },
  {
    name: 'members-replace-dead',
    family: 'members',
    number: '31',
    hypothesis: 'A dead node is replaced under load; restarted with its old disk, it learns of its removal and exits.',
    fault: async (scene) => {
      const dead = present(scene.cluster.followers[0], 'a follower')
      scene.note(`kill -9 ${dead.id}`)
      await dead.kill()
      const node = await scene.cluster.add()
      await change(scene, { change: 'add', id: node.id, peerAddress: `127.0.0.1:${node.plan.ports.peer}` })
      await change(scene, { change: 'replace', id: dead.id, by: node.id })
      dead.isRemoved = true
      dead.start()
      await dead.ended
      return nothing
    },
    holdMs: 0,
    recoverWithinMs: 60_000,
    maxGapMs: 1_500,
  },
  {
    name: 'members-while-leaders-die',
    family: 'members',
    number: '31, 34',
    hypothesis:
      'If the leader is killed at each step of a membership change, the group completes or aborts it and loses nothing.',
    fault: async (scene) => {
      const node = await scene.cluster.add()
      const peerAddress = `127.0.0.1:${node.plan.ports.peer}`
      await whileLeaderDies(scene, () => change(scene, { change: 'add', id: node.id, peerAddress }))
      await scene.cluster.waitForLeader()
      await whileLeaderDies(scene, () => change(scene, { change: 'promote', id: node.id }))
      const old = present(
        scene.cluster.nodes.find(
          ({ isRemoved, id, status }) => !isRemoved && id !== node.id && status?.role === 'follower',
        ),
        'a follower',
      )
      await whileLeaderDies(scene, () => change(scene, { change: 'remove', id: old.id }))
      old.isRemoved = true
      await old.ended
      return nothing
    },
    holdMs: 0,
    recoverWithinMs: 60_000,
    maxGapMs: 5_000,
  },
]
