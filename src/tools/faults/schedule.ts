/** When each fault of a run begins, and how long it lasts. A seed or a file repeats a schedule. */
import { present } from '../../lib/assert.ts'
import { parseDurationMs } from '../../lib/durations.ts'
import { defineErrors } from '../../lib/errors.ts'
import { nearestName } from '../../lib/known-keys.ts'
import { seededRandom } from '../../lib/prng.ts'
import { plainText } from '../../lib/typed-text.ts'
import { EFFECTS, type Fault, FAULTS } from './plan.ts'
import { endsProcess } from './target.ts'

export const scheduleErrors = defineErrors({
  SCHEDULE_INVALID: {
    doc: 'A schedule has a malformed line, no fault or too many.',
    retriable: false,
  },
})

export interface Step {
  readonly fault: Fault
  /** How long the load runs before the fault. */
  readonly afterMs: number
  /** The fault lasts at least this long. One that hits the leader also lasts until another node leads. */
  readonly forMs: number
}

export type Schedule = readonly Step[]

export const MAX_STEPS = 1_000
export const MAX_SEED = 2 ** 32 - 1
export const DEFAULT_STEP_MS = 2_000
const MAX_STEP_MS = 86_400_000
const SEEDED = { afterMs: [300, 2_000], forMs: [1_000, 3_000] } as const

/** Takes the faults in turn. */
function scheduleOf(faults: readonly Fault[], rounds: number, timing: (fault: Fault) => Omit<Step, 'fault'>): Schedule {
  return Array.from({ length: rounds }, (_, at) => {
    const fault = present(faults[at % faults.length], 'a fault')
    return { fault, ...timing(fault) }
  })
}

const stopsGroup = (fault: Fault): boolean => EFFECTS[fault].on === 'all' && endsProcess(EFFECTS[fault].action)

/** A fault of the whole group is healed at once, because the time that it lasts would count as the group's downtime. */
export const evenSchedule = (faults: readonly Fault[], rounds: number, stepMs = DEFAULT_STEP_MS): Schedule =>
  scheduleOf(faults, rounds, (fault) => ({ afterMs: stepMs, forMs: stopsGroup(fault) ? 0 : stepMs }))

export function seededSchedule(faults: readonly Fault[], rounds: number, seed: number): Schedule {
  const random = seededRandom(seed)
  return scheduleOf(faults, rounds, () => ({
    afterMs: random.integer(...SEEDED.afterMs),
    forMs: random.integer(...SEEDED.forMs),
  }))
}

/** The file that `parseSchedule` reads. */
export const scheduleText = (schedule: Schedule): string =>
  schedule.map(({ fault, afterMs, forMs }) => `${fault} after ${afterMs}ms for ${forMs}ms\n`).join('')

/** @throws `SCHEDULE_INVALID`, naming `source` and the line. */
export function parseSchedule(text: string, source: string): Schedule {
  if (text.includes('\0')) refuse(source, 'it contains a NUL byte, as UTF-16 does; save it as UTF-8')
  const schedule = text.split(/\r\n?|\n/).flatMap((raw, at) => {
    const line = plainText(raw).replace(/#.*/s, '').replaceAll(/\s+/g, ' ').trim().toLowerCase()
    return line === '' ? [] : parseStep(line, `${source}:${at + 1}`)
  })
  if (schedule.length === 0 || schedule.length > MAX_STEPS) {
    refuse(source, `it must have 1 to ${MAX_STEPS} faults, and has ${schedule.length}`)
  }
  return schedule
}

function parseStep(line: string, location: string): Step {
  const [name = '', ...clauses] = line.split(/ (?=(?:after|for) )/)
  const fault = FAULTS.find((known) => known === name)
  if (fault === undefined) {
    const nearest = nearestName(name.slice(0, 40), FAULTS)
    const advice = nearest === undefined ? 'write a line such as "kill-leader after 2s for 5s"' : `use ${nearest}`
    return refuse(location, `${JSON.stringify(name.slice(0, 40))} is not a fault; ${advice}`)
  }
  const durationOf = (word: string): number => {
    const given = clauses.flatMap((clause) => (clause.startsWith(word) ? clause.slice(word.length + 1) : []))
    if (given.length > 1) refuse(location, `"${word}" appears twice; put each fault on its own line`)
    const ms = given[0] === undefined ? DEFAULT_STEP_MS : parseDurationMs(given[0])
    if (ms !== undefined && ms <= MAX_STEP_MS) return ms
    return refuse(location, `"${word}" needs a duration of at most a day, with its unit, such as 500ms or 5s`)
  }
  return { fault, afterMs: durationOf('after'), forMs: durationOf('for') }
}

function refuse(location: string, reason: string): never {
  throw scheduleErrors.create('SCHEDULE_INVALID', `${location} is not a valid schedule: ${reason}`)
}
