import { execFileSync } from 'node:child_process'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { applyMemorySettings, nodeProcessOptions, type ReplaceableProcess } from '../../src/process/node-environment.ts'

const GIB = 2 ** 30
const nodeEnvironment = (env: NodeJS.ProcessEnv, memoryBytes = GIB): NodeJS.ProcessEnv =>
  nodeProcessOptions({ env, execArgv: [] }, memoryBytes).env

/** The effective V8 memory reducer flag for a node started with `given`. */
function memoryReducerWith(given: string[]): string | undefined {
  const { execArgv } = nodeProcessOptions({ env: {}, execArgv: given })
  const output = execFileSync(process.execPath, [...execArgv, '--v8-options'], { encoding: 'utf8' })
  return /^ +--memory-reducer .*\r?\n.*default: (\S+)/m.exec(output)?.[1]
}

describe('node environment', () => {
  test('makes the allocator return large blocks to the system', () => {
    const environment = nodeEnvironment({ PATH: '/bin' })
    expect(environment['PATH']).toBe('/bin')
    expect(Number(environment['MALLOC_MMAP_THRESHOLD_'])).toBeLessThan(1_048_576)
  })

  test('enlarges the thread pool unless the caller has sized it', () => {
    const sizes = [{}, { UV_THREADPOOL_SIZE: '64' }].map((env) => nodeEnvironment(env)['UV_THREADPOOL_SIZE'])
    expect(sizes).toEqual(['8', '64'])
  })

  test('limits the young generation and preserves other NODE_OPTIONS', () => {
    expect(nodeEnvironment({})['NODE_OPTIONS']).toBe('--max-semi-space-size=8')
    const { NODE_OPTIONS } = nodeEnvironment({ NODE_OPTIONS: '--enable-source-maps' })
    expect(NODE_OPTIONS).toBe('--enable-source-maps --max-semi-space-size=8')
  })

  test('spends memory to save CPU time only if the node may use 2 GiB', () => {
    expect(nodeEnvironment({}, 2 * GIB - 1)).toEqual(nodeEnvironment({}))
    expect(nodeEnvironment({}, 2 * GIB)).toMatchObject({
      NODE_OPTIONS: '--max-semi-space-size=32',
      MALLOC_MMAP_THRESHOLD_: '16384',
    })
  })

  test('stays small within the memory limit of its cgroup', () => {
    const limit = vi.spyOn(process, 'constrainedMemory').mockReturnValue(GIB)
    onTestFinished(() => limit.mockRestore())
    expect(nodeProcessOptions({ env: {}, execArgv: [] }).env).toEqual(nodeEnvironment({}))
  })

  test('disables the V8 memory reducer, which would treat a follower as idle', () => {
    expect(memoryReducerWith([])).toBe('--no-memory-reducer')
  })

  test("does not override the operator's settings", () => {
    expect(memoryReducerWith(['--memory-reducer'])).toBe('--memory-reducer')
    expect(nodeEnvironment({ MALLOC_MMAP_THRESHOLD_: '1' })['MALLOC_MMAP_THRESHOLD_']).toBe('1')
    const NODE_OPTIONS = '--max-semi-space-size=32'
    expect(nodeEnvironment({ NODE_OPTIONS })['NODE_OPTIONS']).toBe(NODE_OPTIONS)
  })
})

const replacements = (overrides: Partial<ReplaceableProcess>) => {
  const calls: { args: readonly string[]; env: NodeJS.ProcessEnv }[] = []
  applyMemorySettings({
    execPath: '/bin/node',
    execArgv: [],
    argv: ['/bin/node', 'main.js', 'broker'],
    env: {},
    execve: (_file, args, env) => calls.push({ args, env }),
    ...overrides,
  })
  return calls
}

test('a broker replaces its process once to apply the memory settings', () => {
  expect(replacements({})).toMatchObject([
    { args: ['/bin/node', '--no-memory-reducer', 'main.js', 'broker'], env: { MALLOC_MMAP_THRESHOLD_: '16384' } },
  ])
  expect(replacements({ execArgv: ['--no-memory-reducer'] })).toEqual([])
  expect(replacements({ send: () => true })).toEqual([])
  expect(replacements({ argv: ['/bin/node', 'main.js', 'broker', '-c', '/dev/fd/63'] })).toEqual([])
})
