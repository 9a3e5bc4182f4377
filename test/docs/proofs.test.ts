import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'

const page = readFileSync(new URL('../../docs/internals/testing.md', import.meta.url), 'utf8')

/** The rows of a table of the page, without its head. */
function rowsOf(table: string): string[][] {
  return page
    .slice(page.indexOf(`<!-- ${table}: begin -->`), page.indexOf(`<!-- ${table}: end -->`))
    .split('\n')
    .filter((line) => line.startsWith('| '))
    .slice(2)
    .map((line) => line.slice(2, -2).split(' | '))
}

const rows = rowsOf('proofs')
const badInputs = rowsOf('bad input')

interface Proof {
  readonly file: string
  readonly sentence: string
}

/** What a cell names: the file below `test`, and the sentence of a test in it. */
function proofsIn(cell: string): Proof[] {
  return cell.split('<br>').flatMap((proof) => {
    const [, file, sentence] = /^`([^`]+)`: (.+)$/.exec(proof) ?? []
    return file === undefined || sentence === undefined ? [] : [{ file, sentence }]
  })
}

function expectThere(proofs: readonly Proof[]): void {
  for (const { file, sentence } of proofs) {
    const text = readFileSync(new URL(`../${file}`, import.meta.url), 'utf8')
    expect(text.includes(`'${sentence}'`), `${file} has: ${sentence}`).toBe(true)
  }
}

test.each(rows)('%s is proven by tests that are there', (feature, stock = '', failover = '') => {
  expect(proofsIn(failover).length, `${feature} has a failover test`).toBeGreaterThan(0)
  expect(stock.startsWith('none: ') || proofsIn(stock).length > 0, `${feature} has an interop test`).toBe(true)
  expectThere([...proofsIn(stock), ...proofsIn(failover)])
})

test('the page has a row for each kind of message and consumer', () => {
  expect(rows.length).toBeGreaterThanOrEqual(20)
})

test.each(badInputs)('%s does no harm, by tests that are there', (_what, cell = '') => {
  expect(proofsIn(cell).length).toBeGreaterThan(0)
  expectThere(proofsIn(cell))
})

test('the page has a row for each kind of bad input', () => {
  expect(badInputs.length).toBeGreaterThanOrEqual(10)
})
