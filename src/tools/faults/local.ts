/**
 * Faults in the nodes of `raftmq up`. Its supervisor injects them, as it does for the chaos panel, and takes requests
 * on a loopback port. The port's token is in the data directory, so only those who own the cluster can use it.
 */
import { randomBytes, timingSafeEqual } from 'node:crypto'
import { once } from 'node:events'
import { existsSync, readFileSync, rmSync } from 'node:fs'
import { connect, createServer, type Socket } from 'node:net'
import { join } from 'node:path'
import { between, shape, stringOf } from '../../lib/guards.ts'
import { HOST, type NodePlan } from '../../local-cluster/cluster-plan.ts'
import { type Exposure, isSimulated, SIMULATIONS } from '../../local-cluster/faults/node-faults.ts'
import type { LocalCluster } from '../../local-cluster/local-cluster.ts'
import { nodeTextFiles } from '../../namesrv/text-files.ts'
import { Channel, method, remoteTarget, targetMethods } from './channel.ts'
import { type FaultTarget, nodeName, SIMULATED, type TargetNode } from './target.ts'

const CONTROL_FILE = 'control.json'
const Login = shape({ token: stringOf(64, /^[0-9a-f]{64}$/) })
const Control = shape({ ...Login.fields, port: between(1, 65_535) })
const LOGIN_TIMEOUT_MS = 30_000
const MAX_CONNECTIONS = 16

const SIGNALS = { kill: 'SIGKILL; then a restart', pause: 'SIGSTOP; then SIGCONT' } as const

/** The target for the child processes of this one. */
export function processTarget(cluster: Pick<LocalCluster, 'nodes' | 'faults'>): FaultTarget {
  const affected: NodePlan[] = []
  const planOf = (node: TargetNode): NodePlan => {
    // Another cluster on this machine has the same names, but not the same processes.
    const found = cluster.nodes.find(
      ({ plan, pid }) => plan.broker === node.broker && plan.id === node.id && pid === node.pid,
    )
    if (found !== undefined) return found.plan
    throw new Error(`${nodeName(node)} at ${node.address} is not a process of this raftmq up; choose a --target`)
  }
  return {
    async describe(action, node) {
      cluster.faults.check(planOf(node), action)
      return isSimulated(action) ? `${SIMULATED}${SIMULATIONS[action].text}` : SIGNALS[action]
    },
    async inject(action, nodes, exposure) {
      const plans = nodes.map(planOf)
      // Check before recording the nodes as affected. If another client has injected a fault into one, this client must
      // not heal it.
      for (const plan of plans) cluster.faults.check(plan, action)
      affected.push(...plans)
      await cluster.faults.inject(plans, action, exposure)
    },
    async heal() {
      await Promise.all(affected.splice(0).map((plan) => cluster.faults.restore(plan)))
    },
  }
}

/** A connection's faults end with it, even if its process is killed. */
export async function serveLocalTarget(
  cluster: Pick<LocalCluster, 'dir' | 'nodes' | 'faults'>,
): Promise<{ close(): void }> {
  const token = randomBytes(32).toString('hex')
  const sockets = new Set<Socket>()
  const server = createServer({ noDelay: true }, (socket) => {
    const target = processTarget(cluster)
    const inject: FaultTarget['inject'] = (action, nodes) =>
      target.inject(action, nodes, () => channel.call('exposure'))
    const methods = Object.entries(targetMethods({ ...target, inject }))
    let isLoggedIn = false
    const channel: Channel = new Channel('the client', socket, socket, {
      login: method(Login, (login) => {
        isLoggedIn = timingSafeEqual(Buffer.from(login.token), Buffer.from(token))
        if (isLoggedIn) socket.setTimeout(0)
        else socket.destroy()
      }),
      ...Object.fromEntries(
        methods.map(([name, run]) => [
          name,
          async (request: unknown) => (isLoggedIn ? run(request) : void socket.destroy()),
        ]),
      ),
    })
    sockets.add(socket)
    socket.setTimeout(LOGIN_TIMEOUT_MS, () => socket.destroy())
    void channel.closed.then(() => {
      sockets.delete(socket)
      socket.destroy()
      return target.heal()
    })
  })
  server.maxConnections = MAX_CONNECTIONS
  await once(server.listen(0, HOST), 'listening')
  const path = join(cluster.dir, CONTROL_FILE)
  const address = server.address()
  server.unref()
  nodeTextFiles.write(path, `${JSON.stringify({ port: typeof address === 'object' && address?.port, token })}\n`)
  return {
    close() {
      server.close()
      for (const socket of sockets) socket.destroy()
      rmSync(path, { force: true })
    },
  }
}

export const hasLocalTarget = (dir: string): boolean => existsSync(join(dir, CONTROL_FILE))

/** The target of the `raftmq up` whose data is in `dir`. It connects on first use. */
export function localTarget(dir: string): FaultTarget & { close(): void } {
  let socket: Socket | undefined
  let opened: Promise<Channel> | undefined
  let exposure: Exposure | undefined
  const open = async (): Promise<Channel> => {
    try {
      const control: unknown = JSON.parse(readFileSync(join(dir, CONTROL_FILE), 'utf8'))
      if (!Control(control)) throw new Error(`${CONTROL_FILE} is corrupt`)
      const own = connect({ host: HOST, port: control.port, noDelay: true })
      socket = own.setTimeout(LOGIN_TIMEOUT_MS, () => own.destroy())
      const channel = new Channel('raftmq up', own, own, { exposure: async () => void (await exposure?.()) })
      await channel.call('login', { token: control.token })
      own.setTimeout(0)
      return channel
    } catch (error) {
      const others = 'local:DIR, hosts, compose, docker, kubernetes or commands:FILE'
      throw new Error(`no raftmq up is running in ${dir}; set --target to ${others}`, { cause: error })
    }
  }
  const remote = remoteTarget(async (name, request) => (await (opened ??= open())).call(name, request))
  return {
    ...remote,
    inject(action, nodes, own) {
      exposure = own
      return remote.inject(action, nodes)
    },
    close: () => void socket?.destroy(),
  }
}
