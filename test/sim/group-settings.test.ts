/** The replicated options of whole groups, in simulated time. */
import { expect, test } from 'vitest'
import { addressOf, BROKER, type Machine } from '../../sim/node/machine.ts'
import { runWithTimeout } from '../../sim/node/recovery-phase.ts'
import { present } from '../../src/lib/assert.ts'
import { parseProperties } from '../../src/lib/properties.ts'
import { RequestCode } from '../../src/remoting/codes.ts'
import { idleGroup, sendHeader } from './scripted-requests.ts'

type File = Readonly<Record<string, string | number>>

async function groupWith(files: readonly File[] = [{}, {}, {}]) {
  const written = new Map(files.map((file, at) => [`n${at}`, file]))
  const trace: string[] = []
  const deps = { nodes: files.length, tracesLogs: true, trace: (line: string) => void trace.push(line) }
  const group = await idleGroup(deps, (cluster) => {
    cluster.propertiesOf = ({ id }) => written.get(id) ?? {}
  })
  const { cluster, host, operator, sendRequest, wait } = group
  const run = <T>(work: Promise<T>): Promise<T> => runWithTimeout(cluster, 60_000, 'a request completes', work)
  const running = (): Machine[] => cluster.machines.filter(({ process }) => process !== undefined)
  await wait(2_000)

  /** The distinct values that the running nodes use. */
  async function valuesOf(key: string): Promise<unknown[]> {
    await wait(200)
    const values = new Set<unknown>()
    for (const machine of running()) {
      const { body } = await sendRequest(RequestCode.GET_BROKER_CONFIG, {}, undefined, machine)
      values.add(parseProperties(String(body), 'a node').entries.find((entry) => entry.key === key)?.value)
    }
    return [...values]
  }

  async function restart(machines: readonly Machine[], file?: File): Promise<void> {
    for (const machine of machines) {
      if (file !== undefined) written.set(machine.id, file)
      cluster.kill(machine)
    }
    for (const machine of machines) cluster.boot(machine)
    await wait(3_000)
  }

  async function elect(machine: Machine): Promise<void> {
    operator.transferLeader(machine.id)
    await wait(2_000)
    expect(cluster.leader).toBe(machine)
  }

  /** Fills some segments, asks for expired ones to be deleted, and returns whether any were. */
  async function deletes(): Promise<boolean> {
    for (let sent = 0; sent < 5; sent++) await group.send('Kept', 'x'.repeat(40_000))
    await wait(1_000)
    operator.deleteExpired()
    await wait(2_000)
    return (await sendRequest(RequestCode.GET_MIN_OFFSET, { topic: 'Kept', queueId: 0 })).fields.get('offset') !== '0'
  }
  const set = (settings: Record<string, string>) => run(host.admin.updateConfig(BROKER, settings))
  const node = (at: number): Machine => present(cluster.machines[at], 'a machine')
  return { ...group, written, trace, run, running, valuesOf, restart, elect, deletes, set, node }
}

const SHORT = { fileReservedTime: 0 }

test('a change at run time survives the replacement of a node, which becomes the leader', async () => {
  const { set, operator, run, node, written, elect, deletes, valuesOf } = await groupWith([SHORT, SHORT, SHORT])
  await set({ fileReservedTime: '720', transactionCheckMax: '30' })
  written.set('n3', SHORT)
  await run(operator.replace(node(0)))
  await elect(node(3))
  expect(await deletes()).toBe(false)
  expect([await valuesOf('fileReservedTime'), await valuesOf('transactionCheckMax')]).toEqual([['720'], ['30']])
})

test('one differing file has no effect and is reported, and an edit of every file takes effect', async () => {
  const { node, restart, elect, deletes, valuesOf, trace, run, host, sendRequest, wait } = await groupWith()
  const edit = { ...SHORT, messageDelayLevel: '1s', defaultMessageRequestMode: 'POP' }
  const delivered = async (topic: string): Promise<boolean> => {
    await sendRequest(RequestCode.SEND_MESSAGE, { ...sendHeader(topic), properties: 'DELAY\u00015' }, Buffer.from('x'))
    await wait(2_000)
    return (await sendRequest(RequestCode.GET_MAX_OFFSET, { topic, queueId: 0 })).fields.get('offset') === '1'
  }
  await restart([node(0)], edit)
  await elect(node(0))
  expect([await deletes(), await delivered('Early')]).toEqual([false, false])
  expect(await valuesOf('defaultMessageRequestMode')).toEqual(['PULL'])
  expect(trace.join('\n')).toMatch(
    /n0 logs: using the group's settings: fileReservedTime is default, but 0 in this node's file.* run: raftmq config set fileReservedTime=0 defaultMessageRequestMode=POP --broker broker-a/,
  )
  const rows = await run(host.admin.runtimeInfo(addressOf(node(0))))
  expect(JSON.parse(rows.get('raftmq.overriddenSettings') ?? '')).toMatchObject({ fileReservedTime: '0' })

  await restart([node(1)], edit)
  expect(await valuesOf('fileReservedTime')).toEqual(['72'])
  await restart([node(2)], edit)
  expect([await deletes(), await delivered('Late')]).toEqual([false, true])
  expect(await valuesOf('defaultMessageRequestMode')).toEqual(['POP'])
})

test('a differing file of a new group deletes nothing, also while a node is down', async () => {
  const { cluster, node, elect, deletes, wait } = await groupWith([SHORT, {}, {}])
  await elect(node(0))
  cluster.kill(node(1))
  await wait(1_000)
  expect(await deletes()).toBe(false)
})

test('new files can lengthen the retention, and only a change at run time shortens it', async () => {
  const file = { fileReservedTime: 48, cleanFileForciblyEnable: 'false' }
  const { set, operator, run, node, running, restart, valuesOf, wait, deletes } = await groupWith([file, file, file])
  await set({ fileReservedTime: '720' })
  await restart(running())
  for (const at of [0, 1, 2]) await run(operator.replace(node(at)))
  await wait(3_000)
  expect([await valuesOf('fileReservedTime'), await valuesOf('cleanFileForciblyEnable')]).toEqual([['720'], ['false']])
  await restart(running(), { fileReservedTime: 1_000 })
  await restart(running(), SHORT)
  expect([await valuesOf('fileReservedTime'), await deletes()]).toEqual([['1000'], false])
  await set({ fileReservedTime: '0' })
  expect(await deletes()).toBe(true)
})

test('a change on a follower applies to the group, and to a node that was down', async () => {
  const { cluster, sendRequest, set, running, restart, valuesOf } = await groupWith()
  const [follower, down] = running().filter((machine) => machine !== cluster.leader)
  cluster.kill(present(down, 'a follower'))
  await sendRequest(RequestCode.UPDATE_BROKER_CONFIG, {}, Buffer.from('fileReservedTime=5'), follower)
  await set({ transactionCheckMax: '3' })
  await restart([present(down, 'a follower')])
  expect([await valuesOf('fileReservedTime'), await valuesOf('transactionCheckMax')]).toEqual([['5'], ['3']])
})

test('repairing a differing file does not undo a change at run time', async () => {
  const { set, node, restart, valuesOf } = await groupWith([{}, {}, { fileReservedTime: 500 }])
  await set({ fileReservedTime: '24' })
  await restart([node(2)], {})
  expect(await valuesOf('fileReservedTime')).toEqual(['24'])
})

test('a longer retention in the files of the running majority holds while the last node is down', async () => {
  const { cluster, node, restart, deletes } = await groupWith([SHORT, SHORT, SHORT])
  cluster.kill(node(2))
  await restart([node(0), node(1)], { fileReservedTime: 720 })
  expect(await deletes()).toBe(false)
})

test('the leader warns once about a member whose settings of the scope "group" differ', async () => {
  const { node, elect, wait, trace } = await groupWith([{}, {}, { maxUnreplicatedMs: 400 }])
  const warnings = (): string[] => trace.filter((line) => line.includes('group-wide settings differ'))
  await elect(node(0))
  await wait(60_000)
  expect(warnings()).toEqual([])
  await wait(70_000)
  expect(warnings()).toEqual([expect.stringContaining('maxUnreplicatedMs is 300 on this node and 400 on the member')])
})
