/**
 * Upgrades the chart and the image of the previous release to those of this checkout under load, rolls back, upgrades again and
 * finalizes (docs/operations/upgrades.md). The sandbox provides the image `raftmq:previous`.
 */
import { join } from 'node:path'
import { afterAll, expect, test } from 'vitest'
import { connect, describeRelease, DOMAIN, podOf, pods, WAIT, waitUntilReady } from './kubernetes.ts'
import type { Load } from './load.ts'
import { stopAtFirstFailure } from './steps.ts'
import { doctorFindings, eventually, raftmq, run, sandbox, shell } from './tools.ts'

const PREVIOUS = sandbox('PREVIOUS')
const RETENTION = 'fileReservedTime=500'
/** They are given to every command, because `--reuse-values` would also keep the defaults of the old chart. */
const VALUES = `--set antiAffinity.type=preferred,broker.resources.requests.cpu=200m,broker.config.${RETENTION}`

let load: Load
let environment: Record<string, string>

const oldRaftmq = (args: readonly string[]): Promise<string> =>
  run(process.execPath, [join(PREVIOUS, 'dist/cli/main.js'), ...args], environment)

const upgrade = (): Promise<string> => shell(`helm upgrade raftmq deploy/helm/raftmq ${WAIT} ${VALUES}`)

const expectSetting = (setting: string): Promise<void> =>
  eventually(async () => expect(await oldRaftmq(['config', 'show', '--broker=broker-a'])).toContain(setting))

/** `level` is the group's feature level, and `supported` that of the image which every pod must run. */
async function check(title: string, level: number, supported: number): Promise<void> {
  await eventually(async () => {
    const lines = await pods('{.spec.containers[0].image} {.status.containerStatuses[0].ready}')
    const isOld = supported === 1
    expect(lines.filter((line) => !line.endsWith(' true') || line.includes(' raftmq:previous ') !== isOld)).toEqual([])
  })
  const row = new RegExp(`^broker-a +${level} +n0: ${supported}, n1: ${supported}, n2: ${supported}`, 'm')
  await eventually(async () => expect(await raftmq(['upgrade', 'status'], environment)).toMatch(row))
  await expectSetting(RETENTION)
  for (const address of [`raftmq-broker-a.${DOMAIN}:10911`, `raftmq-proxy.${DOMAIN}:8080`])
    await eventually(() => load.sendThrough(address))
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
  await shell(`helm install raftmq ${PREVIOUS}/deploy/helm/raftmq ${WAIT} ${VALUES},image.tag=previous`)
  ;({ load, environment } = await connect())
  await load.start()
  await check('previous release', 1, 1)
})

test('an upgrade replaces every pod, and keeps the secrets and the feature level', async () => {
  await upgrade()
  await deleteLeader()
  await check('upgrade', 1, 2)
})

test('helm rollback returns to the previous release', async () => {
  await shell(`helm rollback raftmq 1 ${WAIT}`)
  await check('rollback', 1, 1)
})

test('the second upgrade is finalized', async () => {
  await upgrade()
  await check('second upgrade', 1, 2)
  await eventually(() => raftmq(['upgrade', 'finalize', '--broker', 'broker-a', '--yes'], environment))
  await check('finalization', 2, 2)
  await eventually(async () => expect(await doctorFindings(environment)).toEqual([]))
})

test('a setting that is changed at run time now survives the pod of the leader', async () => {
  const setting = 'transactionCheckMax=20'
  await eventually(() => raftmq(['config', 'set', '--broker=broker-a', setting], environment))
  await deleteLeader()
  await expectSetting(setting)
  await check('deleted leader at level 2', 2, 2)
})
