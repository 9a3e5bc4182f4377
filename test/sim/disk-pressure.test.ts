/** Whole groups on disks that other files fill, in simulated time. */
import { expect, onTestFinished, test, vi } from 'vitest'
import { DiskView } from '../../sim/node/disk-view.ts'
import { addressOf, BROKER } from '../../sim/node/machine.ts'
import { runWithTimeout } from '../../sim/node/recovery-phase.ts'
import { present } from '../../src/lib/assert.ts'
import { RequestCode } from '../../src/remoting/codes.ts'
import { type Header, idleGroup, sendHeader } from './scripted-requests.ts'

const BODY = 'x'.repeat(20_000)
const SENT = 20
const DISK_BYTES = 10_000_000_000

/**
 * A group whose topic `Full` has a few segments of messages, which the consumer groups `fast` and `slow` have begun to
 * read.
 */
async function groupWith(properties: Record<string, string> = {}, seed = 1) {
  const trace: string[] = []
  const deps = { seed, nodes: 3, tracesLogs: true, trace: (line: string) => void trace.push(line) }
  const group = await idleGroup(deps, (cluster) => {
    cluster.propertiesOf = () => properties
  })
  const { cluster, host, sendRequest, send, wait } = group
  const queue = { topic: 'Full', queueId: 0 }
  for (let sent = 0; sent < SENT; sent++) expect((await send('Full', BODY)).code).toBe(0)

  async function commit(consumerGroup: string, commitOffset: number): Promise<void> {
    const { remark = '' } = await sendRequest(RequestCode.UPDATE_CONSUMER_OFFSET, {
      ...queue,
      consumerGroup,
      commitOffset,
    })
    expect(remark).toBe('')
    await wait(4_000)
  }

  /** Makes the disks report that other files use a share of them. */
  async function fill(ratio: number): Promise<void> {
    const space = { totalBytes: DISK_BYTES, freeBytes: DISK_BYTES * (1 - ratio) }
    const spy = vi.spyOn(DiskView.prototype, 'space').mockResolvedValue(space)
    onTestFinished(() => spy.mockRestore())
    await wait(12_000)
  }
  const min = async (): Promise<number> =>
    Number((await sendRequest(RequestCode.GET_MIN_OFFSET, queue)).fields.get('offset'))
  const remark = async (): Promise<string> => (await send('Full', 'more')).remark ?? ''
  for (const name of ['fast', 'slow']) await runWithTimeout(cluster, 10_000, 'a response', host.admin.createGroup(name))
  await commit('fast', SENT)
  await commit('slow', 0)
  return { ...group, trace, commit, fill, min, remark }
}

test('by default, only consumed segments are deleted, and sends are rejected when the disk is full', async () => {
  const { commit, fill, min, remark, trace } = await groupWith()
  await fill(0.92)
  expect([await min(), await remark()]).toEqual([0, ''])
  expect(trace.join('\n')).toMatch(/no segment can be deleted: .* have unconsumed messages.* topic="Full" group="slow"/)
  await fill(0.995)
  expect([await min(), await remark()]).toEqual([0, expect.stringContaining('disk full')])
  await commit('slow', 11)
  expect(await min()).toBeGreaterThan(0)
  expect(await min()).toBeLessThanOrEqual(11)
  await commit('slow', SENT)
  expect(await min()).toBeGreaterThan(11)
})

test.each([
  ['consumed', 0.995],
  ['true', 0.92],
])(
  'with cleanFileForciblyEnable=%s, the leader reports a full disk while it rejects sends',
  async (value, fullRatio) => {
    const { fill, remark, sendRequest } = await groupWith({ cleanFileForciblyEnable: value })
    const states: unknown[] = []
    for (const ratio of [0.5, fullRatio, 0.5]) {
      await fill(ratio)
      const { body } = await sendRequest(RequestCode.GET_BROKER_RUNTIME_INFO, {})
      states.push([await remark(), /"raftmq\.diskFull":"(\w+)"/.exec(body.toString())?.[1]])
    }
    expect(states).toEqual([
      ['', 'false'],
      [expect.stringContaining('disk full'), 'true'],
      ['', 'false'],
    ])
  },
)

test('a topic that no group has read yet is kept', async () => {
  const { send, commit, fill, sendRequest } = await groupWith()
  for (let sent = 0; sent < 10; sent++) await send('Unread', BODY)
  await commit('slow', SENT)
  await fill(0.92)
  expect((await sendRequest(RequestCode.GET_MIN_OFFSET, { topic: 'Unread', queueId: 0 })).fields.get('offset')).toBe(
    '0',
  )
})

test('with cleanFileForciblyEnable=false, consumed segments are kept too', async () => {
  const { commit, fill, min } = await groupWith({ cleanFileForciblyEnable: 'false' })
  await commit('slow', SENT)
  await fill(0.92)
  expect(await min()).toBe(0)
})

test('with cleanFileForciblyEnable=true, unconsumed segments are deleted, and sends are rejected from 90% down to 85%', async () => {
  const { fill, min, remark } = await groupWith({ cleanFileForciblyEnable: 'true' })
  await fill(0.88)
  expect(await min()).toBeGreaterThan(0)
  const remarks = [await remark()]
  for (const ratio of [0.92, 0.88, 0.84]) remarks.push(await fill(ratio).then(remark))
  expect(remarks).toEqual(['', expect.stringContaining('disk full'), expect.stringContaining('disk full'), ''])
})

test.each(['a consumer', 'an administrator'])('%s can free disks that have no space at all', async (who) => {
  const { cluster, host, send, commit, min, wait } = await groupWith()
  for (const { disk } of cluster.machines) disk.faults.capacityBytes = disk.usedBytes
  while ((await send('Full', BODY).catch(() => undefined))?.code === 0);
  await wait(5_000)
  expect(await min()).toBe(0)
  if (who === 'a consumer') await commit('slow', SENT)
  else await runWithTimeout(cluster, 10_000, 'a response', host.admin.updateConfig(BROKER, { fileReservedTime: '0' }))
  await wait(15_000)
  expect(await min()).toBeGreaterThan(0)
  expect((await send('Full', 'more')).code).toBe(0)
})

test.each(['sends', 'another program'])('a consumer can return messages after %s filled the disks', async (cause) => {
  const { cluster, sendRequest, send, fill, remark, wait } = await groupWith()
  const offset = Number.parseInt((await send('Full', 'poison')).fields.get('msgId')?.slice(-16) ?? '', 16)
  if (cause === 'sends') await fill(0.995)
  else {
    for (const { disk } of cluster.machines) disk.faults.capacityBytes = disk.usedBytes
    while ((await send('Full', 'more').catch(() => undefined))?.code === 0);
    await wait(5_000)
  }
  expect(await remark()).toContain('disk full')
  const returned = [
    await sendRequest(RequestCode.CONSUMER_SEND_MSG_BACK, { group: 'slow', offset, delayLevel: 0, unitMode: false }),
    // An ordered consumer sends a copy instead.
    await sendRequest(RequestCode.SEND_MESSAGE, sendHeader('%RETRY%slow'), Buffer.from('poison')),
  ]
  expect(returned.map((response) => response.remark)).toEqual([undefined, undefined])
  expect(await remark()).toContain('disk full')
})

test.each([1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12])(
  'consumers and administrators can write while another program keeps taking all free space (seed %i)',
  async (seed) => {
    const { cluster, host, run, wait } = await groupWith({ mappedFileSizeCommitLog: String(2 << 20) }, seed)
    const takeFreeSpace = (): void => {
      for (const { disk } of cluster.machines) disk.faults.capacityBytes = disk.usedBytes
      // A period that divides a second could coincide with every release.
      cluster.scheduler.after(19, takeFreeSpace)
    }
    // A full leader hands over, so there may be none for a moment.
    const invoke = async (code: number, header: Header, body: Buffer): Promise<unknown> =>
      host
        .invoke(addressOf(present(cluster.leader, 'a leader')), { code, header, body })
        .then((response) => expect(response.code).toBe(0))
    // Each node releases space once per second. While a majority waits for that, the group refuses new writes.
    const write = (work: () => Promise<unknown>): Promise<unknown> =>
      runWithTimeout(cluster, 5_000, 'a write succeeds', host.retryForever(work))
    const isStored = (): Promise<boolean> =>
      invoke(RequestCode.SEND_MESSAGE, sendHeader('Full'), Buffer.from(BODY)).then(
        () => true,
        () => false,
      )

    // What the program takes is no longer part of the disk.
    takeFreeSpace()
    while (await run(isStored()));
    await wait(5_000)
    for (let commitOffset = 1; commitOffset <= 10; commitOffset++) {
      const header = { topic: 'Full', queueId: 0, consumerGroup: 'slow', commitOffset }
      await write(() => invoke(RequestCode.UPDATE_CONSUMER_OFFSET, header, Buffer.alloc(0)))
      await wait(4_000)
    }
    for (const hours of ['48', '47', '46', '45']) {
      await write(() => host.admin.updateConfig(BROKER, { fileReservedTime: hours }))
    }
  },
)
