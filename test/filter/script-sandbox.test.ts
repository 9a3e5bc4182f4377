import { afterAll, describe, expect, test } from 'vitest'
import { SandboxPool } from '../../src/filter/script/sandbox-pool.ts'
import { type Sandbox, type SandboxJob, type SandboxMessage, Verdict } from '../../src/filter/script/sandbox.ts'
import { sandboxMessages } from '../../src/filter/script/script-input.ts'
import { ThreadSandbox } from '../../src/filter/script/thread-sandbox.ts'
import { systemClock } from '../../src/lib/clock.ts'
import { recordLength, writeRecord } from '../../src/message/record-writer.ts'
import { draft } from '../message/drafts.ts'
import { ManualClock } from '../support/manual-clock.ts'

const message = (tag: string, body: Uint8Array | string = Buffer.from('{}')): SandboxMessage => ({
  head: JSON.stringify({ topic: 'T', tag, keys: ['k'], properties: { a: '1' } }),
  body,
})

const job = (source: string, messages: SandboxJob['messages'], more: Partial<SandboxJob> = {}): SandboxJob => ({
  owner: 'g',
  source,
  messages,
  maxDelivered: 1_000,
  timeoutMs: 30_000,
  memoryBytes: 2 ** 25,
  ...more,
})

describe('ThreadSandbox', () => {
  const sandbox = new ThreadSandbox(systemClock)
  afterAll(() => sandbox.close())
  const judge = async (source: string, input: SandboxMessage | undefined, more?: Partial<SandboxJob>) => {
    const { verdicts, error } = await sandbox.run(job(source, input && [input], more))
    return [verdicts[0], error]
  }

  test.each([
    "(m) => m.topic === 'T' && m.tag === 'a' && m.keys.includes('k') && m.properties.a === '1'",
    'function ({ body }) { return body === "é\\0😀" };\n',
    'function named(m) { return m.bytes.length === 7 && m.bytes[2] === 0 } // comment',
    'const tags = new Set(["a"]);\n(m) => tags.has(m.tag);',
    '() => [typeof process, typeof require, typeof fetch, typeof std, typeof os].every((t) => t === "undefined")',
    '(m) => m.constructor.constructor("return typeof process")() === "undefined"',
  ])('accepts with %s', async (source) => {
    expect(await judge(source, message('a', Buffer.from('é\0😀')))).toEqual([Verdict.accepted, undefined])
  })

  test.each([
    ['(m) => {', /SyntaxError/],
    ['function (m) { m. }', /SyntaxError: expecting field name/],
    ['', /must be a function/],
    ['42', /must be a function/],
    ['class Filter { match() {} }', /must be a function/],
    ['async () => true', /must not be async/],
    ['throw new Error("at load")', /at load/],
    ['for (;;);', /longer than 10 ms/],
  ])('refuses to load %j', async (source, error) => {
    const timeoutMs = source.startsWith('for') ? 10 : 30_000
    expect((await judge(source, undefined, { timeoutMs }))[1]).toMatch(error)
  })

  test.each([
    ['an exception', 'throw new Error("no")', 'exception'],
    ['an exception without a text', 'throw Object.create(null)', 'exception'],
    ['a missing result', 'return', 'exception'],
    ['a falsy result other than false', 'return 0', 'exception'],
    ['a promise', 'return Promise.resolve(false)', 'exception'],
    ['deep recursion', 'const f = () => f() + 1; f()', 'exception'],
    ['deep recursion in a built-in', 'JSON.parse("[".repeat(1e6))', 'exception'],
    ['deep recursion in the parser', 'eval("(".repeat(1e6))', 'exception'],
    ['an endless loop', 'for (;;);', 'timeout'],
    ['an endless loop that catches errors', 'for (;;) try { for (;;); } catch {}', 'timeout'],
    ['an endless loop in an exception', 'throw { toString() { for (;;); } }', 'timeout'],
    ['a catastrophic regular expression', '/^(a+)+$/.test("a".repeat(60) + "b")', 'timeout'],
    ['a built-in that cannot be interrupted', 'Array.prototype.indexOf.call({ length: 2 ** 52 }, 1)', 'timeout'],
    ['an allocation bomb', 'for (const a = []; ; ) a.push(new Uint8Array(1e6))', 'memory'],
    ['an allocation bomb that is caught', 'try { new ArrayBuffer(1e9) } catch {}', 'memory'],
  ] as const)('reports %s and keeps working', async (_name, code, kind) => {
    const source = `(m) => { if (m.tag === 'bad') { ${code} } return false }`
    const limits = kind === 'timeout' ? { timeoutMs: 10 } : {}
    expect(await judge(source, message('bad'), limits)).toEqual([Verdict[kind], expect.any(String)])
    expect(await judge(source, message('good'))).toEqual([Verdict.rejected, undefined])
  })

  test('fails only the filters that read an unavailable body', async () => {
    expect(await judge('(m) => m.tag === "b"', message('a', 'corrupt'))).toEqual([Verdict.rejected, undefined])
    expect(await judge('(m) => m.body === ""', message('a', 'corrupt'))).toEqual([Verdict.exception, 'Error: corrupt'])
  })

  test('does not reject a retry by its topic if the original topic is unknown', async () => {
    const stored = draft({ topic: '%RETRY%g_orders' })
    const record = Buffer.alloc(recordLength(stored))
    writeRecord(stored, record, 0, { queueOffset: 0, offset: 0, storeTimestampMs: 0 })
    const [retry] = sandboxMessages([record])
    expect(await judge('(m) => m.topic === "orders"', retry)).toEqual([Verdict.exception, expect.any(String)])
    expect(await judge('(m) => m.tag === "b"', retry)).toEqual([Verdict.rejected, undefined])
  })

  test('fails on a body that does not fit into memory', async () => {
    const large = message('a', Buffer.alloc(12 * 2 ** 20, 'x'))
    expect((await judge('(m) => m.body === ""', large, { memoryBytes: 2 ** 24, owner: 'small' }))[0]).toBe(
      Verdict.memory,
    )
  })

  test('does not blame a message for memory that earlier ones filled', async () => {
    const source = 'const kept = []; () => kept.push(new Uint8Array(1e7)) < 0'
    for (let i = 0; i < 6; i++) expect(await judge(source, message('a'))).toEqual([Verdict.rejected, undefined])
  })

  test('shares no state between owners', async () => {
    const source = '() => { const isFirst = !Object.seen; Object.seen = true; return isFirst }'
    for (const owner of ['a', 'b']) expect((await judge(source, message('a'), { owner }))[0]).toBe(Verdict.accepted)
  })

  test('unloads an unused script while another keeps the thread running', async () => {
    const clock = new ManualClock()
    const own = new ThreadSandbox(clock)
    const source = '() => { const isFirst = !Object.seen; Object.seen = true; return isFirst }'
    const isLoadedAnew = async (owner: string): Promise<boolean> =>
      (await own.run(job(source, [message('a')], { owner }))).verdicts[0] === Verdict.accepted
    try {
      for (const owner of ['deleted', 'active']) await isLoadedAnew(owner)
      for (let step = 0; step < 2; step++) {
        clock.advance(40_000)
        expect(await isLoadedAnew('active')).toBe(false)
      }
      expect(await isLoadedAnew('deleted')).toBe(true)
    } finally {
      own.close()
    }
  })

  test('gives no verdict of rejected when it is closed during a job', async () => {
    const other = new ThreadSandbox(systemClock)
    const running = other.run(job('() => false', [message('a')]))
    other.close()
    await expect(running).rejects.toMatchObject({ code: 'FILTER_SANDBOX' })
  })
})

function poolOfTwo() {
  const clock = new ManualClock()
  const running = new Map<string, (verdict: number, scriptMs: number) => void>()
  const sandboxOf = new Map<string, number>()
  const sandbox = (id: number): Sandbox => ({
    run: ({ owner }) =>
      new Promise((resolve) => {
        sandboxOf.set(owner, id)
        running.set(owner, (verdict, scriptMs) =>
          resolve({ verdicts: Uint8Array.of(verdict), error: undefined, scriptMs }),
        )
      }),
    close() {},
  })
  const pool = new SandboxPool({ sandboxes: [sandbox(0), sandbox(1)], clock })
  const submit = (owner: string, bytes = 0) => pool.run(owner, bytes, () => job('', [], { owner }))
  async function finish(owner: string, verdict: number = Verdict.accepted, scriptMs = 0): Promise<string[]> {
    const end = running.get(owner)
    running.delete(owner)
    end?.(verdict, scriptMs)
    await new Promise(setImmediate)
    return [...running.keys()].sort()
  }
  return { clock, pool, submit, finish, sandboxOf }
}

describe('SandboxPool', () => {
  test('runs one job per owner, in turns', async () => {
    const { submit, finish } = poolOfTwo()
    for (const owner of ['a', 'a', 'a', 'b', 'b', 'c']) void submit(owner)
    expect(await finish('a')).toEqual(['b', 'c'])
    expect(await finish('b')).toEqual(['a', 'c'])
  })

  test('keeps a sandbox free however many owners exceed their limits', async () => {
    const { submit, finish } = poolOfTwo()
    for (const owner of ['a', 'b', 'c']) for (let i = 0; i < 5; i++) void submit(owner)
    await finish('a', Verdict.timeout)
    await finish('b', Verdict.memory)
    expect(await finish('c', Verdict.timeout)).toHaveLength(1)
    void submit('good')
    expect(await finish('')).toContain('good')
  })

  test.each([
    ['does not restrict an owner whose sandbox was slow to start', 0, ['bad', 'other']],
    ['restricts an owner whose script was slow', 900, ['bad']],
  ])('%s', async (_name, scriptMs, running) => {
    const { clock, submit, finish } = poolOfTwo()
    for (const owner of ['bad', 'bad', 'other', 'other']) void submit(owner)
    await finish('bad', Verdict.timeout)
    clock.advance(1_000)
    expect(await finish('other', Verdict.accepted, scriptMs)).toEqual(running)
  })

  test('keeps runaway scripts away from the sandbox that has the other scripts loaded', async () => {
    const { submit, finish, sandboxOf } = poolOfTwo()
    for (let round = 0; round < 3; round++) {
      void submit('bad')
      await finish('bad', Verdict.timeout)
      void submit('good')
      await finish('good')
      expect(sandboxOf.get('good')).not.toBe(sandboxOf.get('bad'))
    }
  })

  test('refuses jobs beyond the limit of an owner, after a long wait, and when closed', async () => {
    const { clock, pool, submit, finish } = poolOfTwo()
    void submit('a')
    const waiting = submit('a', 2 ** 24)
    expect(await submit('a')).toBeUndefined()
    clock.advance(6_000)
    await finish('a')
    expect(await waiting).toBeUndefined()
    void submit('b')
    const last = submit('b')
    pool.close()
    expect(await last).toBeUndefined()
  })
})
