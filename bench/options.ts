/** Command-line options of `npm run bench` and `npm run bench:peers`. */
import { parseArgs } from 'node:util'

export const USAGE = `npm run bench -- [options]         measure RaftMQ
npm run bench:peers -- [options]   compare RaftMQ with Kafka, RocketMQ and NATS

  --only NAME      scenarios to run, comma-separated or repeated (default: all)
  --rounds N       repetitions of each measurement (default: 3)
  --quick          smoke test: one short round; the numbers are not meaningful
  --minutes N      duration of the soak scenario (default: 30)
  --dir DIR        parent of the data directories (default: the system's temporary directory)
  --json FILE      write all samples to FILE
  --compare FILE   compare with an earlier --json file; exit with 1 on a regression

end-to-end and backlog:
  --publish        write the results into bench/README.md, and the chart into docs/images
  --systems NAME   raftmq, raftmq-pop, kafka, nats or dledger, comma-separated (default: all)
  --sizes BYTES    body sizes, comma-separated (default: 128,1024)
  --seconds N      measure each fixed rate for N seconds, and saturation for 2N (default: 3)
  --warm-up N      factor for the warm-up times; Kafka's is 180 s (default: 1)
  --saturated      skip the fixed rates of end-to-end
  --messages N     size of the backlog; 0 skips it (default: 10000000)
  --scheduled N    number of scheduled messages; 0 skips them (default: 1000000)`

/** The options that scenarios read. */
export interface Settings {
  readonly publishes: boolean
  /** Undefined: all. */
  readonly systems: readonly string[] | undefined
  readonly sizes: readonly number[]
  readonly seconds: number
  readonly warmUpFactor: number
  readonly isSaturatedOnly: boolean
  readonly messages: number
  readonly scheduled: number
}

export interface Options {
  readonly settings: Settings
  readonly only: readonly string[]
  readonly rounds: number
  readonly quick: boolean
  readonly minutes: number
  readonly dir: string | undefined
  readonly json: string | undefined
  readonly compare: string | undefined
}

/** @param names the available scenarios. */
export function readOptions(args: readonly string[], names: readonly string[]): Options | 'help' {
  const { values } = parseArgs({
    args: [...args],
    options: {
      only: { type: 'string', multiple: true },
      rounds: { type: 'string' },
      quick: { type: 'boolean', default: false },
      minutes: { type: 'string', default: '30' },
      dir: { type: 'string' },
      json: { type: 'string' },
      compare: { type: 'string' },
      publish: { type: 'boolean', default: false },
      systems: { type: 'string' },
      sizes: { type: 'string', default: '128,1024' },
      seconds: { type: 'string' },
      'warm-up': { type: 'string' },
      saturated: { type: 'boolean', default: false },
      messages: { type: 'string' },
      scheduled: { type: 'string' },
      help: { type: 'boolean', default: false },
    },
  })
  if (values.help) return 'help'
  const { quick, dir, json, compare } = values
  const only = values.only?.flatMap((list) => list.split(',')).map((name) => name.trim()) ?? names
  const unknown = only.find((name) => !names.includes(name))
  if (unknown !== undefined) throw new Error(`unknown scenario ${unknown}; choose from ${names.join(', ')}`)
  const rounds = Number(values.rounds ?? (quick ? 1 : 3))
  if (!Number.isInteger(rounds) || rounds < 1)
    throw new Error(`--rounds must be a positive integer, got ${values.rounds}`)
  const minutes = Number(values.minutes)
  if (!Number.isFinite(minutes) || minutes <= 0) throw new Error(`--minutes must be positive, got ${values.minutes}`)
  const settings: Settings = {
    publishes: values.publish,
    systems: values.systems?.split(','),
    sizes: values.sizes.split(',').map((size) => Math.round(atLeast(8, 'sizes', size))),
    seconds: atLeast(0.1, 'seconds', values.seconds ?? (quick ? '0.5' : '3')),
    warmUpFactor: atLeast(0, 'warm-up', values['warm-up'] ?? (quick ? '0' : '1')),
    isSaturatedOnly: values.saturated,
    messages: atLeast(0, 'messages', values.messages ?? (quick ? '1e5' : '1e7')),
    scheduled: atLeast(0, 'scheduled', values.scheduled ?? (quick ? '2e4' : '1e6')),
  }
  return { only, rounds, quick, minutes, dir, json, compare, settings }
}

function atLeast(min: number, option: string, text: string): number {
  const value = Number(text)
  if (!Number.isFinite(value) || value < min) throw new Error(`--${option} must be at least ${min}, got ${text}`)
  return value
}
