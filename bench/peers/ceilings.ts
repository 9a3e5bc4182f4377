/** Contenders that are no brokers: they say how much is to be had on a machine. */
import { HOST } from '../../src/cluster/cluster-plan.ts'
import { type Started, startBareGroup, startProgram } from '../bare-group.ts'
import type { Children } from '../children.ts'
import type { Contender, Running } from './contender.ts'
import { javaLoad } from './java-load.ts'

/** Acknowledges at once and stores nothing. What is left is the client. */
export const nullBroker: Contender = {
  title: 'a broker that does nothing',
  load: javaLoad,
  async start({ children }) {
    const broker = await startProgram(children, 'null-broker', [])
    return running(children, { namesrv: broker, leader: broker, followers: [] })
  },
}

/** Acknowledges what two of three have on disk, and looks into nothing. What is left is the client, Node, the kernel and the disk. */
export const bareGroup: Contender = {
  title: 'three processes that pass requests on and make them durable',
  load: javaLoad,
  async start({ children, dir }) {
    const group = await startBareGroup(children, dir, 'sync')
    const namesrv = await startProgram(children, 'null-broker', [`${HOST}:${group.leader.said}`])
    return running(children, { namesrv, ...group })
  },
}

function running(
  children: Children,
  {
    namesrv,
    leader,
    followers,
  }: { readonly namesrv: Started; readonly leader: Started; readonly followers: readonly Started[] },
): Running {
  const nodes = [leader, ...followers].map(({ child }) => ({
    role: child === leader.child ? 'leader' : 'follower',
    pid: child.pid ?? 0,
  }))
  return {
    address: namesrv.said,
    nodes: () => Promise.resolve(nodes),
    said: () => '',
    async close() {
      for (const { child } of new Set([namesrv, leader, ...followers])) await children.stop(child)
    },
  }
}
