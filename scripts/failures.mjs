// Extracts failures from a step's output. They are repeated next to the totals because CI keeps only the end of a long
// log.

const FAILURES_SHOWN = 20
const LINE_CHARACTERS = 300
/** Detail lines shared by all failures of a step, so that the totals stay visible. */
const REASON_LINES = 18

/** A line that reports a failure, and the indented lines below it. */
const failure = /^((?:✗ |failed: |FAILED |.+ breaks \w+: |.+: NOT found ).*)((?:\n {4}.*)*)/gm

/** Returns one string per failure: its line, followed by the first lines of its details. */
export function failuresIn(text) {
  const reasons = new Map([...text.matchAll(failure)].map(([, line, reason]) => [line, reason]))
  const shown = [...reasons].slice(0, FAILURES_SHOWN)
  const linesEach = Math.floor(REASON_LINES / shown.filter(([, reason]) => reason !== '').length)
  return shown.map(([line, reason]) => {
    const why = reason.split('\n').filter((one) => one.trim() !== '')
    return [line, ...why.slice(0, linesEach)].map((one) => one.slice(0, LINE_CHARACTERS)).join('\n')
  })
}
