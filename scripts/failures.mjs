// What failed in the output of a step, to be said again beside the counts: the end is what is kept of a long run.

const FAILURES_SHOWN = 20
const LINE_CHARACTERS = 300
/** Of all failures of a step together, lest their reasons push the counts out of what is kept. */
const REASON_LINES = 18

/** A line that marks a failure, and the lines that are indented below it. */
const failure = /^((?:✗ |failed: |FAILED |.+ breaks \w+: |.+: NOT found ).*)((?:\n {4}.*)*)/gm

/** A text for each failure: its line, and below that the beginning of its reason where it has one. */
export function failuresIn(text) {
  const reasons = new Map([...text.matchAll(failure)].map(([, line, reason]) => [line, reason]))
  const shown = [...reasons].slice(0, FAILURES_SHOWN)
  const linesEach = Math.floor(REASON_LINES / shown.filter(([, reason]) => reason !== '').length)
  return shown.map(([line, reason]) => {
    const why = reason.split('\n').filter((one) => one.trim() !== '')
    return [line, ...why.slice(0, linesEach)].map((one) => one.slice(0, LINE_CHARACTERS)).join('\n')
  })
}
