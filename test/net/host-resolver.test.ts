import dns, { type LookupAddress } from 'node:dns'
import { expect, onTestFinished, test, vi } from 'vitest'
import { systemClock } from '../../src/lib/clock.ts'
import { errorCode } from '../../src/lib/errors.ts'
import { silentLog } from '../../src/lib/log.ts'
import { HostResolver } from '../../src/net/host-resolver.ts'
import { RemotingClient } from '../../src/remoting/client.ts'
import { ResponseCode } from '../../src/remoting/codes.ts'
import { Router } from '../../src/remoting/route.ts'
import { RemotingServer } from '../../src/remoting/server.ts'
import { ManualClock } from '../support/manual-clock.ts'

function setup() {
  const clock = new ManualClock()
  const queries: ((outcome: LookupAddress[] | Error) => void)[] = []
  const resolver = new HostResolver({ clock, query: (_host, done) => void queries.push(done) })
  const results: (string | undefined)[] = []
  return {
    clock,
    queries,
    results,
    resolve: () =>
      resolver.resolve('peer', (found) => results.push('message' in found ? errorCode(found) : found[0]?.address)),
    answer: (address: string) => queries.shift()?.([{ address, family: 4 }]),
    fail: (code: string) => queries.shift()?.(Object.assign(new Error(code), { code })),
    failure: () => errorCode(resolver.failureOf('peer')),
  }
}

test('connections share one lookup, which is reported while it is overdue', () => {
  const { clock, queries, results, resolve, answer, failure } = setup()
  resolve()
  expect(failure()).toBeUndefined()
  clock.advance(5_000)
  resolve()
  expect([queries.length, results, failure()]).toEqual([1, [], 'EAI_AGAIN'])
  answer('10.0.0.1')
  expect([results, failure()]).toEqual([['10.0.0.1', '10.0.0.1'], undefined])
})

test('follows a changed address at once, and forgets a deleted name', () => {
  const { results, resolve, answer, fail } = setup()
  for (const address of ['10.0.0.1', '10.0.0.2']) {
    resolve()
    answer(address)
  }
  resolve()
  fail('ENOTFOUND')
  expect(results).toEqual(['10.0.0.1', '10.0.0.2', 'ENOTFOUND'])
})

test.each(['EAI_AGAIN', 'ENOTFOUND'])('keeps the last address while lookups time out with %s', (code) => {
  const { clock, results, resolve, answer, fail, failure } = setup()
  resolve()
  answer('10.0.0.1')
  resolve()
  clock.advance(10_000)
  fail(code)
  resolve()
  clock.advance(5_000)
  expect([results, failure()]).toEqual([['10.0.0.1', '10.0.0.1', '10.0.0.1'], code])
  answer('10.0.0.2')
  resolve()
  expect(results.at(-1)).toBe('10.0.0.2')
})

test('a lookup that hangs fails its connections, and is not repeated', () => {
  const { clock, queries, results, resolve } = setup()
  resolve()
  clock.advance(30_000)
  resolve()
  expect([queries.length, results]).toEqual([1, ['EAI_AGAIN', 'EAI_AGAIN']])
})

test('the lookup counts towards neither the connect timeout nor the request timeout', async () => {
  const deps = { clock: new ManualClock(), log: silentLog }
  deps.clock.endOfTurn = (run) => systemClock.endOfTurn(run)
  const router = new Router({ routes: [], log: silentLog })
  const server = new RemotingServer({ host: '127.0.0.1', port: 0, router, clock: systemClock, log: silentLog })
  await server.listen()
  onTestFinished(() => server.close())
  const client = new RemotingClient(deps)
  onTestFinished(() => client.close())
  const lookup = vi.spyOn(dns, 'lookup').mockImplementation(() => undefined)
  const response = client.invoke(`slow.test:${server.port}`, { code: 1 }, 1_000)
  const answer: unknown = lookup.mock.lastCall?.at(-1)
  lookup.mockRestore()
  deps.clock.advance(5_000)
  if (typeof answer === 'function') answer(null, [{ address: '127.0.0.1', family: 4 }])
  await expect(response).resolves.toMatchObject({ code: ResponseCode.REQUEST_CODE_NOT_SUPPORTED })
})
