// Turns the names of suites.mjs into steps, and decides which steps of `.ci/run all` run at the same time.
import { CAMPAIGNS, GATE, NOT_IN_ALL, SUITES } from './suites.mjs'

/** Most steps run clusters or simulations in several processes, so a third would only starve the others. */
const STEPS_AT_ONCE_MAX = 2
/** Two steps may together ask for this much of each core. Their load is an average, so a lower limit idles cores. */
const LOAD_PER_CORE_MAX = 1.25
/** The time assumed for a step that has no record. */
export const UNRECORDED = { wallSeconds: 480, cpuSeconds: 480 }
/** Steps of these names change what other steps use, and do nothing if that is up to date. */
const PREPARING = ['build', 'tools']

const EVERYTHING = { gate: GATE, ...SUITES, ...CAMPAIGNS }
const stepNames = (suite) => Object.keys(EVERYTHING[suite].steps).map((step) => `${suite}/${step}`)
export const STEP_NAMES = Object.keys(EVERYTHING).flatMap(stepNames)

/** The steps that `names` select, each once. */
export const stepsOf = (names) => [...new Set(names.flatMap(expand))].map(stepOf)

function expand(name) {
  if (name === 'all') {
    const suites = ['gate', ...Object.keys(SUITES)].filter((suite) => !Object.hasOwn(NOT_IN_ALL, suite))
    return suites.flatMap(stepNames).filter((step) => !Object.hasOwn(NOT_IN_ALL, step))
  }
  if (Object.hasOwn(EVERYTHING, name)) return stepNames(name)
  if (STEP_NAMES.includes(name)) return name
  const [suite] = name.split('/')
  const choices = Object.hasOwn(EVERYTHING, suite) ? stepNames(suite) : ['all', ...Object.keys(EVERYTHING)]
  throw new Error(`unknown suite or step ${name}; choose from ${choices.join(', ')}`)
}

function stepOf(name) {
  const [suite, step] = name.split('/')
  const { steps, runsAlone = false, shares = suite } = EVERYTHING[suite]
  const command = steps[step]
  const words = command.split(' ')
  const start = words.indexOf('npm')
  const env = Object.fromEntries(words.slice(0, start).map((variable) => variable.split('=')))
  const prepares = PREPARING.includes(step)
  return {
    name,
    suite,
    command,
    env,
    npmArgs: words.slice(start + 1),
    prepares,
    runsAlone: runsAlone || prepares || suite in CAMPAIGNS,
    shares,
  }
}

/** Adds to each step its recorded `wallSeconds`, and as `load` the cores that it kept busy. */
export const withTimes = (steps, times) =>
  steps.map((step) => {
    const isRecorded = times.has(step.name)
    const { wallSeconds, cpuSeconds } = times.get(step.name) ?? (step.prepares ? { wallSeconds: 0 } : UNRECORDED)
    return { ...step, isRecorded, wallSeconds, load: cpuSeconds / wallSeconds || 1 }
  })

const sum = (steps, key) => steps.reduce((total, step) => total + step[key], 0)

/**
 * The step of `waiting` to start beside the `running` ones, if any. Those that run alone come first and in order, so
 * everything is installed and built before two steps meet. Steps that share something form a queue, and the longest
 * queue goes first, because it would otherwise end with one core idle.
 */
function nextStep(waiting, running, cores) {
  if (running.length >= STEPS_AT_ONCE_MAX || running.some(({ runsAlone }) => runsAlone)) return undefined
  const solitary = waiting.find(({ runsAlone }) => runsAlone)
  if (solitary !== undefined) return running.length === 0 ? solitary : undefined
  const fits = ({ shares, load }) =>
    running.length === 0 ||
    (running.every((other) => other.shares !== shares) && sum(running, 'load') + load <= cores * LOAD_PER_CORE_MAX)
  return [...Map.groupBy(waiting, ({ shares }) => shares).values()]
    .sort((a, b) => sum(b, 'wallSeconds') - sum(a, 'wallSeconds'))
    .map(([first]) => first)
    .find(fits)
}

/** Calls `run` for each of `steps`, in the order of `nextStep`. */
export async function runPacked(steps, cores, run) {
  const waiting = new Set(steps)
  const running = new Map()
  while (waiting.size + running.size > 0) {
    const step = nextStep([...waiting], [...running.keys()], cores)
    if (step === undefined) await Promise.race(running.values())
    else {
      waiting.delete(step)
      running.set(
        step,
        run(step).finally(() => running.delete(step)),
      )
    }
  }
}

/** The duration of `runPacked` if each step needs its recorded time, and slows down while the cores are overloaded. */
export function predictSeconds(steps, cores) {
  const waiting = new Set(steps)
  const secondsLeft = new Map()
  let seconds = 0
  while (waiting.size + secondsLeft.size > 0) {
    const running = [...secondsLeft.keys()]
    const step = nextStep([...waiting], running, cores)
    if (step !== undefined) {
      waiting.delete(step)
      secondsLeft.set(step, step.wallSeconds)
      continue
    }
    const progress = Math.min(...secondsLeft.values())
    seconds += progress * Math.max(1, sum(running, 'load') / cores)
    for (const [one, left] of secondsLeft) {
      if (left > progress) secondsLeft.set(one, left - progress)
      else secondsLeft.delete(one)
    }
  }
  return seconds
}

/** A line for each suite whose steps need more CPU time than its budget. */
export function overBudget(times) {
  return Object.entries({ gate: GATE, ...SUITES }).flatMap(([suite, { cpuMinutes }]) => {
    const minutes = stepNames(suite).reduce((total, name) => total + (times.get(name)?.cpuSeconds || 0), 0) / 60
    if (minutes <= cpuMinutes) return []
    return `${suite} needs ${minutes.toFixed(1)} CPU minutes, and its budget is ${cpuMinutes}; make it cheaper, or move tests to a campaign`
  })
}
