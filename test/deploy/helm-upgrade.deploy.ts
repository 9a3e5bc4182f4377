/**
 * Upgrades the chart and the image of the previous release to those of this checkout under load, rolls back, upgrades
 * again and finalizes (docs/operations/containers.md). The sandbox provides the image `raftmq:previous`.
 */
import { join } from 'node:path'
import { afterAll, expect, onTestFinished, test } from 'vitest'
import { LATEST_LEVEL, MINIMUM_LEVEL } from '../../src/domain/feature-levels.ts'
import { commandsOf } from '../docs/pages.ts'
import { Application, type ApplicationOptions } from './applications.ts'
import { connect, describeRelease, DOMAIN, podOf, pods, WAIT, waitUntilReady } from './kubernetes.ts'
import type { Load } from './load.ts'
import { stopAtFirstFailure } from './steps.ts'
import { doctorFindings, eventually, raftmq, run, sandbox, shell } from './tools.ts'

const PREVIOUS = sandbox('PREVIOUS')
const RETENTION = 'fileReservedTime=500'
const GROUPS = ['broker-a', 'broker-b']
const VALUES = [
  'image.tag=previous',
  'antiAffinity.type=preferred',
  'broker.resources.requests.cpu=100m',
  `broker.config.${RETENTION}`,
  ...GROUPS.map((name, index) => `groups[${index}].name=${name}`),
]

let load: Load
let access: ApplicationOptions['access']
let environment: Record<string, string>

const oldRaftmq = (args: readonly string[]): Promise<string> =>
  run(process.execPath, [join(PREVIOUS, 'dist/cli/main.js'), ...args], environment)

/** The components that have a pod with the image of the previous release, or with the new one. */
async function componentsWith(image: 'previous' | 'new'): Promise<string[]> {
  const lines = await pods(String.raw`{.spec.containers[0].image} {.metadata.labels.app\.kubernetes\.io/component}`)
  const matching = lines.filter((line) => line.includes(' raftmq:previous ') === (image === 'previous'))
  return [...new Set(matching.map((line) => line.replace(/.* /, '')))]
}

/** Follows the guide. `meanwhile` runs when the StatefulSets have begun to update. */
async function upgrade(meanwhile?: () => Promise<void>): Promise<void> {
  for (const line of commandsOf('containers.md', 'Upgrade the release')) {
    if (line.includes('resume')) {
      expect(await componentsWith('previous')).toEqual(['console', 'proxy'])
      await eventually(() => load.sendThrough(`raftmq-proxy.${DOMAIN}:8080`))
    }
    await shell(line)
    if (line.startsWith('helm')) await meanwhile?.()
  }
}

/** Sends SIGKILL once the group runs both releases. Deleting the pod would let the leader hand over. */
async function killLeaderOfMixedGroup(): Promise<void> {
  await eventually(async () => expect(await componentsWith('new')).toContain('broker-a'), undefined, 1_000)
  await waitUntilReady(podOf('n2'))
  await eventually(async () =>
    shell(`id=$(kubectl get pod ${podOf(await load.leader())} -o jsonpath='{.status.containerStatuses[0].containerID}')
      ctr -a /run/cri/containerd.sock -n k8s.io tasks kill --signal SIGKILL "$(basename "$id")"`),
  )
}

const expectSetting = (setting: string): Promise<void> =>
  eventually(async () => expect(await oldRaftmq(['config', 'show', '--broker=broker-a'])).toContain(setting))

const PREVIOUS_LEVEL = MINIMUM_LEVEL

/** `level` is the groups' feature level, and `supported` that of the image which every pod must run. */
async function check(title: string, level: number, supported: number): Promise<void> {
  await eventually(async () => {
    const lines = await pods('{.spec.containers[0].image} {.status.containerStatuses[0].ready}')
    const isOld = supported === PREVIOUS_LEVEL
    expect(lines.filter((line) => !line.endsWith(' true') || line.includes(' raftmq:previous ') !== isOld)).toEqual([])
  })
  await eventually(async () => {
    const status = await raftmq(['upgrade', 'status'], environment)
    for (const group of GROUPS) {
      expect(status).toMatch(
        new RegExp(`^${group} +${level} +n0: ${supported}, n1: ${supported}, n2: ${supported}`, 'm'),
      )
    }
  })
  await expectSetting(RETENTION)
  for (const address of [`raftmq-broker-a.${DOMAIN}:10911`, `raftmq-proxy.${DOMAIN}:8080`]) {
    await eventually(() => load.sendThrough(address))
  }
  await eventually(() => oldRaftmq(['produce', '--topic=deploy', title]))
  await load.check(`Helm, ${title}`)
}

async function deleteLeader(): Promise<void> {
  const pod = podOf(await load.leader())
  await shell(`kubectl delete pod ${pod}`)
  await waitUntilReady(pod)
}

stopAtFirstFailure(describeRelease)
afterAll(() => load?.close())

test('the chart of the previous release installs its image', async () => {
  await shell('kubectl label namespace default pod-security.kubernetes.io/enforce=restricted')
  await shell(`helm install raftmq ${PREVIOUS}/deploy/helm/raftmq ${WAIT} --set '${VALUES.join()}'`)
  ;({ load, access, environment } = await connect())
  await load.start(1)
  await check('previous release', PREVIOUS_LEVEL, PREVIOUS_LEVEL)
})

test('an upgrade replaces the proxies last, and keeps the secrets, the values and the feature level', async () => {
  await upgrade(killLeaderOfMixedGroup)
  await check('upgrade', PREVIOUS_LEVEL, LATEST_LEVEL)
})

test('helm rollback returns to the previous release', async () => {
  for (const line of commandsOf('containers.md', 'Roll back the release')) await shell(line)
  await check('rollback', PREVIOUS_LEVEL, PREVIOUS_LEVEL)
})

test('the second upgrade fails no send of a stock client, and is finalized', async () => {
  await oldRaftmq(['topic', 'create', 'stock', '--queues', '4', '--broker', 'broker-a'])
  const java = new Application({
    client: 'java',
    topic: 'stock',
    access,
    grpcEndpoint: '',
    directory: sandbox('LOGS'),
  })
  onTestFinished(() => java.close())
  await java.start()
  await java.expectNoFailedSends('Helm, previous release')
  await upgrade()
  await java.expectNoFailedSends('Helm, second upgrade')
  console.log(`Helm, second upgrade: ${await java.verify(access)}`)
  await java.close()
  await check('second upgrade', PREVIOUS_LEVEL, LATEST_LEVEL)
  for (const group of GROUPS) {
    await eventually(() => raftmq(['upgrade', 'finalize', '--broker', group, '--yes'], environment))
  }
  await check('finalization', LATEST_LEVEL, LATEST_LEVEL)
  await eventually(async () => expect(await doctorFindings(environment)).toEqual([]))
})

test('a setting that is changed at run time now survives the pod of the leader', async () => {
  const setting = 'transactionCheckMax=20'
  await eventually(() => raftmq(['config', 'set', '--broker=broker-a', setting], environment))
  await deleteLeader()
  await expectSetting(setting)
  await check('deleted leader after the finalization', LATEST_LEVEL, LATEST_LEVEL)
})

test('a rollback after the finalization stops at one broker of each group, and another upgrade repairs it', async () => {
  await shell('helm rollback raftmq; kubectl rollout status deployment')
  for (const group of GROUPS) {
    const log = (): Promise<string> => shell(`kubectl logs raftmq-${group}-2`)
    await eventually(async () => expect(await log()).toContain('cannot be rolled back'), undefined, 1_000)
  }
  await load.check('Helm, refused rollback')
  const oldBrokers = (await pods('{.spec.containers[0].image}')).filter((line) => /broker.*previous/.test(line))
  expect(oldBrokers).toHaveLength(GROUPS.length)
  await upgrade()
  await check('upgrade after a refused rollback', LATEST_LEVEL, LATEST_LEVEL)
})
