/**
 * Installs the chart on Kubernetes with one node. The test process is a client inside the cluster: it resolves the
 * names of pods and Services, and reaches their addresses.
 */
import { afterAll, expect, test } from 'vitest'
import { present } from '../../src/lib/assert.ts'
import { commandsOf } from '../docs/pages.ts'
import { CA_FILE, connect, describeRelease, DOMAIN, podOf, pods, WAIT, waitUntilReady } from './kubernetes.ts'
import { CLIENTS, type Client, evict, openPorts, registerNode, startClients } from './kubernetes-policies.ts'
import type { Load } from './load.ts'
import { compareModes, injectOtherFaults, killLeaderFiveTimes, stopAtFirstFailure } from './steps.ts'
import { doctorFindings, eventually, raftmq, run, shell } from './tools.ts'

/** Enough for the load, but less than a node uses when it starts or catches up. */
const CPU_LIMIT_MILLIS = 400

let load: Load
let environment: Record<string, string>

const upgrade = (values: string): Promise<string> =>
  shell(`helm upgrade raftmq deploy/helm/raftmq --reuse-values ${WAIT} --set '${values}'`)

async function expectOpen(expected: Record<Client, string[]>): Promise<void> {
  for (const client of CLIENTS) {
    await eventually(async () => expect(await openPorts(client), client).toEqual(expected[client].toSorted()), 120_000)
  }
}

async function expectPlaces(expected: unknown[]): Promise<void> {
  const template = '{range .items[*]}{.spec.nodeName}{.status.conditions[0].message}{"\\n"}{end}'
  for (const component of ['broker-a', 'broker-b', 'namesrv']) {
    const get = `kubectl get pods -n mq -l app.kubernetes.io/component=${component} -o jsonpath='${template}'`
    await eventually(async () => expect((await shell(get)).trim().split('\n').toSorted()).toEqual(expected))
  }
}

stopAtFirstFailure(describeRelease)
afterAll(() => load?.close())

test('the documented command installs the image of the documented build, under the restricted security standard', async () => {
  await shell('kubectl label namespace default pod-security.kubernetes.io/enforce=restricted')
  const [install] = commandsOf('containers.md', 'On one node')
  await shell(`${present(install, 'a command')} --timeout=15m`)
  ;({ load, environment } = await connect())
  await eventually(async () => expect(await doctorFindings(environment)).toEqual([]))
})

test("the guide's command kills the leader five times from outside the cluster", () =>
  killLeaderFiveTimes('kubernetes'))

test("the guide's command compares the modes", () => compareModes('kubernetes'))

test('the group recovers from the other faults of verify', async () => {
  await injectOtherFaults('kubernetes')
  await eventually(async () => expect(await pods('')).not.toContainEqual(expect.stringContaining('raftmq-load')))
})

test('the pods serve clients directly, by stable address and by proxy', async () => {
  await load.start()
  for (const port of [10_911, 10_909]) await eventually(() => load.sendThrough(`raftmq-broker-a.${DOMAIN}:${port}`))
  await eventually(() => load.sendThrough(`raftmq-proxy.${DOMAIN}:8080`))
  await run('curl', ['-fsS', '--cacert', CA_FILE, `https://raftmq-console.${DOMAIN}:8090/`])
})

test('the NetworkPolicy opens each port only to its listed sources', async () => {
  await startClients()
  const proxy = ['proxy:8080', 'proxy:8081']
  const clients = ['broker:10909', 'broker:10911', 'namesrv:9876', ...proxy]
  const metrics = ['broker:5557', 'namesrv:5557', 'proxy:5557']
  const neighbor = [...clients, ...metrics, 'console:8090']
  const member = [...neighbor, 'broker:40911']
  await expectOpen({ member, neighbor, monitoring: metrics, shop: [] })

  const shop = String.raw`networkPolicy.clients[0].namespaceSelector.matchLabels.kubernetes\.io/metadata\.name=shop`
  await upgrade(`${shop},proxy.service.type=NodePort`)
  const exposed = [...metrics, ...proxy]
  await expectOpen({ member, neighbor: [...exposed, 'console:8090'], monitoring: exposed, shop: clients })
  await shell('kubectl delete pods --all-namespaces -l client')
})

test('disruption budgets refuse a second eviction until the first pod is ready again', async () => {
  const names = (await pods('')).map((line) => line.trim())
  const pairs = ['broker-a', 'namesrv', 'proxy'].map((part) => names.filter((name) => name.includes(part)))
  // As during a drain, the replacements cannot start.
  await shell('kubectl cordon engines')
  for (const [first = '', second = ''] of pairs) {
    await eventually(() => evict(first))
    await expect(evict(second)).rejects.toThrow('disruption budget')
  }
  await load.check('Helm, evictions')
  await shell('kubectl uncordon engines')
  for (const [, second = ''] of pairs) await eventually(() => evict(second, { dryRun: true }), undefined, 2_000)
})

test("the stable address keeps serving when the leader's pod is deleted", async () => {
  const pod = podOf(await load.leader())
  await shell(`kubectl delete pod ${pod}`)
  await eventually(() => load.sendThrough(`raftmq-broker-a.${DOMAIN}:10911`))
  await waitUntilReady(pod)
  await load.check('Helm, deleted pod')
})

test('a leader that loses its volume copies the log, and can lead again', async () => {
  const id = await load.leader()
  const claim = `pvc/data-${podOf(id)}`
  const volume = (): Promise<string> => shell(`kubectl get ${claim} -o jsonpath='{.spec.volumeName}'`)
  const lost = await volume()
  for (const line of commandsOf('containers.md', 'Replace a lost volume')) {
    await shell(line.replaceAll(podOf('n1'), podOf(id)))
  }
  await waitUntilReady(podOf(id))
  expect(await volume()).not.toBe(lost)
  await eventually(() => raftmq(['member', 'transfer-leader', '--broker', 'broker-a', '--to-node', id], environment))
  await load.check('Helm, lost volume')
})

test('a rolling upgrade replaces every pod, keeps the secrets and applies new settings', async () => {
  const [image] = (await pods('{.spec.containers[0].image}')).map((line) => line.split(' ')[1])
  await shell(
    `ctr -a /run/cri/containerd.sock -n k8s.io images tag docker.io/library/${image} docker.io/library/raftmq:next`,
  )
  await upgrade('image.tag=next,broker.config.mappedFileSizeCommitLog=536870912')
  await eventually(async () => {
    const lines = await pods('{.spec.containers[0].image} {.status.containerStatuses[0].restartCount}')
    expect(lines.filter((line) => !line.endsWith(' raftmq:next 0'))).toEqual([])
  })
  expect(await raftmq(['config', 'show', '--broker=broker-a'], environment)).toContain(
    'mappedFileSizeCommitLog=536870912',
  )
  await eventually(async () => expect(await doctorFindings(environment)).toEqual([]))
  await load.check('Helm, rolling upgrade')
})

test('a group is added without restarting the others, and leaves only when it is listed as removed', async () => {
  const before = await pods('{.metadata.uid}')
  // The first entry must join the cluster instead of founding another.
  await upgrade('groups[0].name=broker-c,groups[0].replicas=1,groups[1].name=broker-a')
  await eventually(async () => expect(await raftmq(['cluster', 'list'], environment)).toMatch(/broker-c +active/))
  await eventually(() => load.admin.runtimeInfo(`raftmq-broker-c.${DOMAIN}:10911`))
  await eventually(async () =>
    expect(await doctorFindings(environment)).toEqual([
      expect.stringContaining('there is no topic on broker-c'),
      expect.stringContaining('broker-c has fewer than three voters'),
    ]),
  )

  await expect(shell(`helm rollback raftmq ${WAIT}`)).rejects.toThrow('raftmq-rollback')
  expect(await shell('kubectl logs job/raftmq-rollback')).toContain('this revision lacks broker-c')
  await shell(`helm rollback raftmq ${WAIT}`)

  const without = `helm upgrade raftmq deploy/helm/raftmq --reuse-values ${WAIT} --set-json 'groups=[{"name":"broker-a"}]'`
  await expect(shell(without)).rejects.toThrow('broker-c is installed but missing from groups')
  for (const line of commandsOf('containers.md', 'Add or remove a group')) {
    await raftmq(line.split(' ').slice(1), environment)
  }
  expect(await shell(`${without} --set 'removedGroups={broker-c}'`)).toContain('The volumes of broker-c were kept')
  await shell('kubectl get pvc data-raftmq-broker-c-0')
  await eventually(async () => expect(await pods('{.metadata.uid}')).toEqual(before))
  await load.check('Helm, group added and removed')
})

test('brokers with a CPU limit sustain the load', async () => {
  await upgrade(`broker.resources.limits.cpu=${CPU_LIMIT_MILLIS}m`)
  await load.progress(1_000)
  const statistics = 'cat /sys/fs/cgroup/cpu/cpu.stat || cat /sys/fs/cgroup/cpu.stat'
  const pod = podOf(await load.leader())
  expect(await shell(`kubectl exec ${pod} -- sh -c '${statistics}'`)).toMatch(/^nr_throttled [1-9]/m)
  await load.check('Helm, CPU limit')
})

test('by default, the scheduler never puts two members of a group or two name servers on one node', async () => {
  await load.close()
  await shell('kubectl cordon engines; helm uninstall raftmq')
  for (const node of ['a', 'b']) await registerNode(node)
  const [install] = commandsOf('containers.md', 'Kubernetes')
  await shell(`${present(install, 'a command')} --set 'groups[0].name=broker-a,groups[1].name=broker-b'`)
  await expectPlaces([expect.stringMatching(/2 node\(s\) didn't match pod anti-affinity/), 'a', 'b'])
  await registerNode('c')
  await expectPlaces(['a', 'b', 'c'])
})
