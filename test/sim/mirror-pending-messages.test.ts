/** What happens to scheduled messages during the promotion of a mirror, in simulated time. */
import { expect, onTestFinished, test, vi } from 'vitest'
import { Sites, STANDBY } from '../../sim/mirror/sites.ts'
import { addressOf, BROKER, CLIENT_HOST } from '../../sim/node/machine.ts'
import { runWithTimeout } from '../../sim/node/recovery-phase.ts'
import { call, senderTo } from '../../sim/cluster/row-kinds.ts'
import { FencedSource } from '../../src/broker/extensions/mirror/fenced-source.ts'
import { MirrorSession } from '../../src/broker/extensions/mirror/session.ts'
import { mirrorCommands } from '../../src/broker/extensions/mirror/tables.ts'
import { brokerError } from '../../src/broker/foundation/common/errors.ts'
import type { Command } from '../../src/broker/foundation/common/ports.ts'
import { mirrorContracts, type MirrorState } from '../../src/domain/contracts/mirrors.ts'
import { assert, present } from '../../src/lib/assert.ts'
import type { RecordDraft } from '../../src/message/record.ts'
import { RequestCode, ResponseCode } from '../../src/remoting/codes.ts'
import { bodiesOf, idleGroup, sendHeader } from './scripted-requests.ts'

const topic = 'tasks'
const bystander = 'eu_tasks'
const name = 'out'
const inSeconds = (seconds: number): string => `TIMER_DELAY_SEC\x01${seconds}`
const LEVELS = { '5 s': 'DELAY\x012', '1 min': 'DELAY\x015' }

async function twoSites(standbyProperties = {}) {
  const group = await idleGroup({ nodes: 3 })
  const { cluster, host, sendRequest, wait } = group
  const run = <T>(work: Promise<T>): Promise<T> => runWithTimeout(cluster, 60_000, 'a request completes', work)
  const sites = new Sites(cluster, host, 3)
  await sites.standbyNamesrv.start()
  for (const machine of cluster.machinesOf(STANDBY)) {
    machine.properties = { ...machine.properties, ...standbyProperties }
    cluster.boot(machine)
  }
  const leaderOf = (site: string) => present(cluster.leaderOf(site), 'a leader')
  for (const one of [topic, bystander]) await run(host.admin.createTopic({ topic: one, queues: 1 }))
  await run(sites.createMirror(name, [`${topic}*`]))
  await wait(2_000)
  onTestFinished(() => void vi.restoreAllMocks())
  const ask = (operation: string, request: object = { name }) =>
    run(call(senderTo(host.invoke, addressOf(leaderOf(STANDBY))), operation, request))

  const state = async (): Promise<MirrorState> => {
    const listed = await ask('listMirrors', {})
    assert(mirrorContracts.listMirrors.result(listed), 'malformed list of mirrors')
    return present(listed.mirrors[0], 'the mirror')
  }

  async function schedule(bodies: readonly string[], when: string, to = topic) {
    const sends = bodies.map((body) => {
      const header = { ...sendHeader(to), properties: `${when}\x02UNIQ_KEY\x01${body}` }
      return host.invoke(addressOf(leaderOf(BROKER)), {
        code: RequestCode.SEND_MESSAGE,
        header,
        body: Buffer.from(body),
      })
    })
    const responses = await run(Promise.all(sends))
    expect(new Set(responses.map(({ code }) => code))).toEqual(new Set([ResponseCode.SUCCESS]))
    return responses
  }

  return {
    ...group,
    run,
    sites,
    leaderOf,
    ask,
    schedule,
    state,
    promotion: async () => (await state()).promotion,
    /** Begins a promotion and stops it before its fence. Returns the function that lets it continue. */
    async untilFence(): Promise<() => void> {
      const reached = Promise.withResolvers<void>()
      const released = Promise.withResolvers<void>()
      const fence = vi.spyOn(FencedSource.prototype, 'fence')
      fence.mockImplementation(async function (this: FencedSource, ...args) {
        if (args[3]) return
        reached.resolve()
        await released.promise
        fence.mockRestore()
        return this.fence(...args)
      })
      await ask('promoteMirror')
      await run(reached.promise)
      return () => released.resolve()
    },
    /** In the standby. */
    async delivered(this: void, from = topic): Promise<string[]> {
      const bodies: string[] = []
      for (let queueOffset = 0; ;) {
        const position = { consumerGroup: 'TOOLS_CONSUMER', topic: from, queueId: 0, queueOffset }
        const filter = { sysFlag: 4, subscription: '*', subVersion: 0 }
        const header = { ...position, ...filter, maxMsgNums: 1_024, commitOffset: 0, suspendTimeoutMillis: 0 }
        const response = await sendRequest(RequestCode.PULL_MESSAGE, header, undefined, leaderOf(STANDBY))
        const page = bodiesOf(response)
        queueOffset = Number(response.fields.get('nextBeginOffset'))
        if (page.length === 0) return bodies
        bodies.push(...page)
      }
    },
  }
}
type TwoSites = Awaited<ReturnType<typeof twoSites>>

const FIRED = ['fired timer', 'fired delay']
const WAITING = ['delay', 'late delay', 'late timer', 'timer']

/** Leaves a promotion before its fence. Since its rehearsal, the source has delivered `FIRED`, and recalled a timer. */
async function changedSource() {
  const all = await twoSites()
  const { schedule, sendRequest, wait } = all
  await schedule(['fired timer'], inSeconds(3))
  await schedule(['fired delay'], LEVELS['5 s'])
  await schedule(['timer'], inSeconds(60))
  await schedule(['delay'], LEVELS['1 min'])
  const [recalled] = await schedule(['recalled'], inSeconds(60))
  for (const when of [inSeconds(60), LEVELS['1 min']]) await schedule(['other'], when, bystander)
  const release = await all.untilFence()
  const recallHandle = recalled?.fields.get('recallHandle') ?? ''
  expect((await sendRequest(RequestCode.RECALL_MESSAGE, { topic, producerGroup: 'p', recallHandle })).code).toBe(0)
  await schedule(['late timer'], inSeconds(60))
  await schedule(['late delay'], LEVELS['1 min'])
  await wait(6_000)
  return { ...all, release }
}

const killLeaderOf = (site: string) => (all: TwoSites) => Promise.resolve(all.cluster.kill(all.leaderOf(site)))

test.each([
  ['undisturbed', () => Promise.resolve()],
  ['forced', ({ ask }: TwoSites) => ask('promoteMirror', { name, force: true })],
  ['cancelled and repeated', ({ ask }: TwoSites) => ask('cancelMirrorPromotion')],
  ['after an election in the source', killLeaderOf(BROKER)],
  ['after an election in the standby', killLeaderOf(STANDBY)],
])('a promotion transfers exactly what is pending at its fence: %s', async (_name, disturb) => {
  const all = await changedSource()
  const { run, sites, wait, delivered } = all
  await disturb(all)
  all.release()
  await run(sites.promote(name, {}))
  const promotion = await all.promotion()
  expect(promotion?.carried?.scheduled).toBe(WAITING.length)
  await wait(25_000)
  expect(await delivered()).toEqual(FIRED)
  await wait(40_000)
  expect((await delivered()).slice(FIRED.length).sort()).toEqual(WAITING)
  expect(await delivered(bystander)).toEqual([])
})

test('a forced promotion that has lost its source reports the pending messages that stay there', async () => {
  const { cluster, ask, run, sites, wait, delivered, promotion } = await changedSource()
  for (const machine of cluster.machinesOf(BROKER)) cluster.kill(machine)
  await ask('promoteMirror', { name, force: true })
  await run(sites.promote(name, {}))
  await wait(65_000)
  expect(await delivered()).toEqual(FIRED)
  expect((await promotion())?.obstacles.join()).toContain('these pending messages stay in the source')
})

test('a topic that is deleted after the rehearsal blocks the promotion, and force leaves its timers', async () => {
  const { host, ask, run, state, wait, delivered, release } = await changedSource()
  await run(host.admin.deleteTopic(topic))
  release()
  await wait(3_000)
  expect(await state()).toMatchObject({
    phase: 'copying',
    promotion: { obstacles: [expect.stringContaining('was deleted in the source')] },
  })
  await ask('promoteMirror', { name, force: true })
  await wait(65_000)
  expect([(await state()).phase, await delivered()]).toEqual(['promoted', FIRED])
})

test('a topic that becomes static blocks the dry run and the promotion, and force reports it', async () => {
  const { host, ask, run, state, wait, promotion } = await twoSites()
  await run(host.admin.createStaticTopic(topic))
  const obstacle: unknown = expect.stringContaining(`topic ${topic} is static`)
  expect(await ask('checkMirrorPromotion')).toEqual([obstacle])
  for (const force of [false, true]) {
    await ask('promoteMirror', { name, force })
    await wait(3_000)
    expect([(await state()).phase, (await promotion())?.obstacles]).toEqual([
      force ? 'promoted' : 'copying',
      [obstacle],
    ])
  }
})

/** Several entries of timers that are due at the same time. */
async function manyTimers({ host, schedule }: TwoSites): Promise<string[]> {
  const bodies = Array.from({ length: 2_200 }, (_, at) => `t${at}`)
  await schedule(bodies, `TIMER_DELIVER_MS\x01${Math.ceil(host.clock.nowMs()) + 20_000}`)
  return bodies
}

/** Without arguments, it makes the original proposal. */
type Propose = (command?: Command, drafts?: readonly RecordDraft[]) => Promise<void>

/** Lets `handle` decide about each proposal of a mirror. */
function onProposal(
  handle: (command: Command, propose: Propose, drafts: readonly RecordDraft[]) => Promise<void>,
): void {
  const original = present(Object.getOwnPropertyDescriptors(MirrorSession.prototype).propose.value, 'a method')
  vi.spyOn(MirrorSession.prototype, 'propose').mockImplementation(function (this: MirrorSession, command, drafts) {
    return handle(
      command,
      (other, otherDrafts = []) => original.call(this, other ?? command, other === undefined ? drafts : otherDrafts),
      drafts ?? [],
    )
  })
}

test.each(['messages', 'references, as 0.2.0 did'])(
  'the next leader continues to open a mirror, in order, if the last one staged %s',
  async (staged) => {
    const all = await twoSites()
    const bodies = await manyTimers(all)
    const firstPage = Promise.withResolvers<void>()
    let copied = 0
    onProposal(async (command, propose, drafts) => {
      const [first] = drafts
      if (staged !== 'messages' && first?.topic === `rmq_sys_mirror_${name}`) {
        const body = Buffer.from(JSON.stringify([[copied, copied + drafts.length]]))
        copied += drafts.length
        return propose(command, [...drafts.map((draft) => ({ ...draft, queueId: 1 })), { ...first, flag: 3, body }])
      }
      await propose()
      if ((mirrorCommands.advance.argsOf(command)?.next ?? 0) === 0) return
      firstPage.resolve()
      await all.host.sleep(1_000)
    })
    await all.ask('promoteMirror')
    await all.run(firstPage.promise)
    all.cluster.kill(all.leaderOf(STANDBY))
    await all.wait(25_000)
    expect(copied).toBe(staged === 'messages' ? 0 : bodies.length)
    expect(await all.delivered()).toEqual(bodies)
  },
)

test('a promotion keeps what it has staged if the entry that opens the mirror commits after its timeout', async () => {
  const all = await twoSites()
  const bodies = await manyTimers(all)
  let late: Command | undefined
  onProposal(async (command, propose) => {
    if (mirrorCommands.change.argsOf(command)?.change.phase === 'opening') {
      late = command
      throw brokerError('BROKER_OUTCOME_UNKNOWN', 'the entry has not committed in time')
    }
    if (late !== undefined) await propose(late)
    late = undefined
    await propose()
  })
  await all.ask('promoteMirror')
  await all.wait(25_000)
  expect(await all.delivered()).toEqual(bodies)
})

test('a mirror does not inherit the staged messages of a deleted one, and leaves no queue behind', async () => {
  const { cluster, ask, run, sites, state, wait, schedule, delivered, sendRequest, leaderOf } = await twoSites()
  await schedule(['timer'], inSeconds(5))
  await run(sites.promote(name, {}))
  await ask('deleteMirror')
  await wait(6_000)
  for (const queueId of [0, 1]) {
    const header = { topic: `rmq_sys_mirror_${name}`, queueId }
    const { fields } = await sendRequest(RequestCode.GET_MAX_OFFSET, header, undefined, leaderOf(STANDBY))
    expect(fields.get('offset')).toBe('0')
  }
  sites.active = BROKER
  await run(sites.createMirror(name, [bystander]))
  for (const machine of cluster.machinesOf(BROKER)) cluster.kill(machine)
  await ask('promoteMirror', { name, force: true })
  await wait(10_000)
  expect([(await state()).phase, await delivered()]).toEqual(['promoted', ['timer']])
})

test.each([STANDBY, BROKER])(
  'with async flush, a power loss in %s does not undo its part of a promotion',
  async (site) => {
    const { cluster, sites, run, sendRequest, send, leaderOf, schedule, ask, wait, delivered } = await twoSites({
      maxUnflushedMs: '1900',
    })
    const config = Buffer.from('flushDiskType=ASYNC_FLUSH')
    expect((await sendRequest(RequestCode.UPDATE_BROKER_CONFIG, {}, config, leaderOf(site))).code).toBe(0)
    await schedule(['timer'], inSeconds(6))
    await wait(1_000)
    const retire = vi.spyOn(FencedSource.prototype, 'retire')
    const change = vi.spyOn(MirrorSession.prototype, 'change')
    const isReliedOn = (): boolean =>
      site === STANDBY ? retire.mock.calls.length > 0 : change.mock.calls.some(([, { phase }]) => phase === 'opening')
    await ask('promoteMirror')
    expect(await cluster.run(cluster.scheduler.nowMs + 5_000, isReliedOn)).toBe(true)
    for (const machine of cluster.machinesOf(site)) cluster.powerLoss(machine, true)
    for (const machine of cluster.machinesOf(site)) cluster.boot(machine)
    for (const { host } of cluster.machinesOf(site)) cluster.network.reset(CLIENT_HOST, host)
    await wait(7_000)
    expect([(await run(sites.stateOf(name))).phase, await delivered()]).toEqual(['promoted', ['timer']])
    expect((await send(topic, 'late', leaderOf(BROKER))).code).not.toBe(ResponseCode.SUCCESS)
  },
)
