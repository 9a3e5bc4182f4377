/** Regression seeds. Each line has the options that reproduce a past failure, then `#` and a description. */
import { appendFileSync, readFileSync } from 'node:fs'
import { readOptions, type Options } from './options.ts'

export interface RegressionSeed {
  readonly line: string
  readonly options: Options
}

export function readRegressionSeeds(file: string | URL): readonly RegressionSeed[] {
  return readFileSync(file, 'utf8')
    .split('\n')
    .filter((line) => line.startsWith('--'))
    .map((line) => {
      const options = readOptions((line.split('#')[0] ?? '').trim().split(/\s+/))
      if (options === 'help' || options.seed === undefined) throw new TypeError(`missing --seed in: ${line}`)
      return { line, options }
    })
}

/** Appends a seed unless it is already listed. */
export function addRegressionSeed(file: string, options: string, description: string): void {
  if (readRegressionSeeds(file).some(({ line }) => line.startsWith(`${options} #`))) return
  appendFileSync(file, `${options} # ${description.split('\n')[0]}\n`)
}
