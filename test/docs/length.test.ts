/** The manual is short. If a limit is reached, delete what is said twice or no longer holds, and do not compress. */
import { execFileSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { expect, test } from 'vitest'
import { readPage, root } from './pages.ts'

/** As `wc -w` counts them. */
const wordsIn = (page: string): number => readPage(page).match(/\S+/g)?.length ?? 0

test('the manual has fewer than 85,000 words', () => {
  // Git leaves out the reports and packages that commands write into a checkout.
  const pages = execFileSync('git', ['ls-files', '-z', '*.md'], { cwd: root, encoding: 'utf8' })
    .split('\0')
    .filter((page) => page !== '' && existsSync(new URL(page, root)))
  expect(pages).toContain('docs/reference/options.md')
  expect(pages.reduce((words, page) => words + wordsIn(page), 0)).toBeLessThan(85_000)
})

test('the README has fewer than 900 words', () => {
  expect(wordsIn('README.md')).toBeLessThan(900)
})
