import { existsSync } from 'node:fs'
import { posix } from 'node:path'
import { expect, test } from 'vitest'
import { filesIn, readPage, root } from './pages.ts'

const pages = filesIn('').filter((path) => path.endsWith('.md'))

const withoutCode = (page: string): string => readPage(page).replaceAll(/^ *```.*?^ *```$/gms, '')

const matches = (text: string, pattern: RegExp): string[] => [...text.matchAll(pattern)].map(([, match = '']) => match)

/** Heading ids as GitHub and the documentation site generate them. */
function anchorsOf(page: string): string[] {
  return matches(withoutCode(page), /^#+ (.+)$/gm).map((heading) =>
    heading
      .toLowerCase()
      .replaceAll(/[^\p{L}\p{N} _-]/gu, '')
      .replaceAll(' ', '-'),
  )
}

function resolves(page: string, link: string): boolean {
  const [path = '', anchor] = link.split('#')
  const target = path === '' ? page : posix.join(posix.dirname(page), path)
  return existsSync(new URL(target, root)) && (anchor === undefined || anchorsOf(target).includes(anchor))
}

test('relative links point to existing files and headings', () => {
  const links = pages.flatMap((page) =>
    matches(withoutCode(page), /\]\((?!https?:)([^()\s]+)\)/g).map((link) => ({ page, link })),
  )
  expect(links.length).toBeGreaterThan(100)
  expect(links.filter(({ page, link }) => !resolves(page, link))).toEqual([])
})

test('the link check detects a missing file or heading', () => {
  expect(resolves('README.md', 'docs/operations/security.md#acl-10')).toBe(true)
  expect(resolves('README.md', 'docs/operations/security.md#missing')).toBe(false)
  expect(resolves('docs/operations/tls.md', 'docs/operations/security.md')).toBe(false)
})

test('source paths mentioned in pages exist', () => {
  const paths = pages.flatMap((page) =>
    matches(readPage(page), /`((?:src|test|testkit|sim|scripts)\/[\w./-]+)`/g).map((path) => ({ page, path })),
  )
  expect(paths.filter(({ path }) => !existsSync(new URL(path, root)))).toEqual([])
})

test('pages cited by the source exist and ship in the npm package', () => {
  const { files }: { files: string[] } = JSON.parse(readPage('package.json'))
  const isShipped = (link: string): boolean => files.some((entry) => link.startsWith(entry))
  const cited = new Set(
    filesIn('src/').flatMap((path) => matches(readPage(path), /\b(docs\/[\w/-]+\.md(?:#[\w-]+)?)/g)),
  )
  expect(cited.size).toBeGreaterThan(5)
  expect([...cited].filter((link) => !resolves('README.md', link) || !isShipped(link))).toEqual([])
})
