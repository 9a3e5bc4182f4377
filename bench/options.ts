/** Command-line options of `npm run bench` and `npm run bench:peers`. */
import { parseArgs } from 'node:util'

export const USAGE = `npm run bench -- [options]         measure RaftMQ
npm run bench:peers -- [options]   compare RaftMQ with RocketMQ and NATS

  --only NAME      scenarios to run, comma-separated or repeated (default: all)
  --rounds N       repetitions of each measurement (default: 3)
  --quick          smoke test: one short round; the numbers are not meaningful
  --minutes N      duration of the soak scenario (default: 30)
  --dir DIR        parent of the data directories (default: the system's temporary directory)
  --json FILE      write all samples to FILE
  --compare FILE   compare with an earlier --json file; exit with 1 on a regression`

export interface Options {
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
  return { only, rounds, quick, minutes, dir, json, compare }
}
