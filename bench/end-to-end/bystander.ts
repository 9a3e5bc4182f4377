/** A modest producer beside an overload. It has the address of the flooding one, so it has no share of its own. */
import { setTimeout as sleep } from 'node:timers/promises'
import { systemClock } from '../../src/lib/clock.ts'
import { silentLog } from '../../src/lib/log.ts'
import { RemotingClient } from '../../src/remoting/client.ts'
import { RequestCode, ResponseCode } from '../../src/remoting/codes.ts'
import type { Running } from '../peers/contender.ts'
import { brokersOf, MASTER_ID } from '../peers/topics.ts'

export interface Bystanding {
  readonly sent: number
  /** At the first attempt, and within the timeout of stock clients. */
  readonly acknowledged: number
  readonly slowestMs: number
  /** How many leaders the name server has listed. Having none counts as one. */
  readonly leaders: number
}

export interface Bystander extends Disposable {
  during<T>(work: () => Promise<T>): Promise<[T, Bystanding]>
}

const TOPIC = 'Bystander'
const PERIOD_MS = 100
const TIMEOUT_MS = 3_000

export async function startBystander(running: Running, bodyBytes: number): Promise<Bystander> {
  const namesrv = running.address
  await running.createTopic?.(TOPIC)
  const leaderOf = async (): Promise<string | undefined> => (await brokersOf(namesrv, TOPIC)).get(MASTER_ID)
  const leader = (await leaderOf()) ?? ''
  // A producer would repeat a refused send.
  const client = new RemotingClient({ clock: systemClock, log: silentLog })
  const send = async (): Promise<number | undefined> => {
    const startMs = performance.now()
    const header = { a: TOPIC, b: TOPIC, c: 'TBW102', d: 4, e: 0, f: 0, g: Date.now(), h: 0 }
    const request = { code: RequestCode.SEND_MESSAGE_V2, header, body: Buffer.alloc(bodyBytes) }
    const response = await client.invoke(leader, request, TIMEOUT_MS).catch(() => undefined)
    return response?.code === ResponseCode.SUCCESS ? performance.now() - startMs : undefined
  }
  await send()
  return {
    [Symbol.dispose]: () => client.close(),
    async during(work) {
      const sends: Promise<number | undefined>[] = []
      const leaders = new Set<string | undefined>([leader])
      const result = work()
      const ended = result.then(() => true)
      do {
        sends.push(send())
        leaders.add(await leaderOf())
      } while (!(await Promise.race([ended, sleep(PERIOD_MS, false)])))
      const waitsMs = (await Promise.all(sends)).filter((ms) => ms !== undefined)
      const slowestMs = Math.max(0, ...waitsMs)
      return [await result, { sent: sends.length, acknowledged: waitsMs.length, slowestMs, leaders: leaders.size }]
    },
  }
}
