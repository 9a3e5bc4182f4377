/** Command-line options of the interop suite. */
import { parseArgs } from 'node:util'

export const USAGE = `npm run test:interop -- [options]
npm run test:interop -- serve [namesrv port] [broker port]   a stock name server and broker until Ctrl-C
npm run test:interop -- record                               record the golden frames again

  --target NAME   system under test: raftmq, stock, mixed, dledger (raftmq)
  --only TEXT     run scenarios whose name contains TEXT; repeatable (default: all)
  --quick         skip the long scenarios
  --lanes N       concurrent scenarios; at most two that stop nodes, in separate clusters (3)
  --repeat N      repetitions on the same cluster (1)
  --fill N        gigabytes to write to every node first (0)`

const targetNames = ['raftmq', 'stock', 'mixed', 'dledger'] as const
export type TargetName = (typeof targetNames)[number]

export interface RunOptions {
  readonly verb: 'run'
  readonly target: TargetName
  readonly only: readonly string[]
  readonly quick: boolean
  readonly lanes: number
  readonly repeat: number
  readonly fillGigabytes: number
}

export interface ServeOptions {
  readonly verb: 'serve'
  readonly namesrvPort?: number
  readonly brokerPort?: number
}

export type Options = RunOptions | ServeOptions | { readonly verb: 'record' } | 'help'

/** Throws a one-line error for invalid arguments. `names` are the scenario names. */
export function readOptions(args: readonly string[], names: readonly string[]): Options {
  const [first, ...rest] = args
  if (args.includes('--help')) return 'help'
  if (first === 'serve') return serveOptions(rest)
  if (first !== 'record') return runOptions(first === 'run' ? rest : args, names)
  parseArgs({ args: rest, options: {} })
  return { verb: 'record' }
}

function runOptions(args: readonly string[], names: readonly string[]): RunOptions {
  const { values } = parseArgs({
    args: [...args],
    options: {
      target: { type: 'string', default: 'raftmq' },
      only: { type: 'string', multiple: true, default: [] },
      quick: { type: 'boolean', default: false },
      lanes: { type: 'string', default: '3' },
      repeat: { type: 'string', default: '1' },
      fill: { type: 'string', default: '0' },
    },
  })
  const target = targetNames.find((name) => name === values.target)
  if (target === undefined) throw new Error(`--target must be one of ${targetNames.join(', ')}, got ${values.target}`)
  const unknown = values.only.find((text) => !names.some((name) => name.includes(text)))
  if (unknown !== undefined) throw new Error(`no scenario has ${unknown} in its name`)
  const fillGigabytes = Number(values.fill)
  if (!(fillGigabytes >= 0 && fillGigabytes < 1_000))
    throw new Error(`--fill must be a number from 0 to 999, got ${values.fill}`)
  const [lanes, repeat] = [parseInteger('--lanes', values.lanes), parseInteger('--repeat', values.repeat)]
  return { verb: 'run', target, only: values.only, quick: values.quick, lanes, repeat, fillGigabytes }
}

function serveOptions(args: readonly string[]): ServeOptions {
  const { positionals } = parseArgs({ args: [...args], options: {}, allowPositionals: true })
  const [namesrvPort, brokerPort] = positionals.map((text) => parseInteger('a port', text, 65_535))
  return {
    verb: 'serve',
    ...(namesrvPort === undefined ? {} : { namesrvPort }),
    ...(brokerPort === undefined ? {} : { brokerPort }),
  }
}

function parseInteger(name: string, text: string, max = 1_000): number {
  const value = Number(text)
  if (Number.isInteger(value) && value >= 1 && value <= max) return value
  throw new Error(`${name} must be an integer from 1 to ${max}, got ${text}`)
}
