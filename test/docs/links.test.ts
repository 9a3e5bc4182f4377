import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { posix } from 'node:path'
import { expect, test } from 'vitest'

const root = new URL('../../', import.meta.url)
const folders = ['', 'bench/', 'chaos/', 'docs/', 'docs/internals/decisions/', 'src/raft/', 'test/interop/']
const pages = folders.flatMap((folder) =>
  readdirSync(new URL(folder, root))
    .filter((name) => name.endsWith('.md'))
    .map((name) => folder + name),
)

/** A page without its samples, in which `#` and brackets mean something else. */
function proseOf(page: string): string {
  return readFileSync(new URL(page, root), 'utf8').replaceAll(/^```.*?^```$/gms, '')
}

/** What a page links to of the project itself. */
function linksOf(page: string): readonly string[] {
  const links = [...proseOf(page).matchAll(/\]\(([^()\s]+)\)/g)].map(([, link = '']) => link)
  return links.filter((link) => !/^https?:/.test(link))
}

/** The headings of a page, as links to them are written on GitHub. */
function anchorsOf(page: string): readonly string[] {
  return [...proseOf(page).matchAll(/^#+ (.+)$/gm)].map(([, heading = '']) =>
    heading
      .toLowerCase()
      .replaceAll(/[^\p{L}\p{N} _-]/gu, '')
      .replaceAll(' ', '-'),
  )
}

function leadsSomewhere(page: string, link: string): boolean {
  const [path = '', anchor] = link.split('#')
  const target = path === '' ? page : posix.join(posix.dirname(page), path)
  return existsSync(new URL(target, root)) && (anchor === undefined || anchorsOf(target).includes(anchor))
}

test('every link of a page leads to a file, and to a heading, that is there', () => {
  expect(pages.flatMap(linksOf).length).toBeGreaterThan(100)
  const dead = pages.flatMap((page) =>
    linksOf(page)
      .filter((link) => !leadsSomewhere(page, link))
      .map((link) => `${page}: ${link}`),
  )
  expect(dead).toEqual([])
})

test('a link to a heading that is not there, or to another file, is found', () => {
  expect(leadsSomewhere('README.md', 'docs/concepts/durability.md#a-master-and-its-slaves')).toBe(true)
  expect(leadsSomewhere('README.md', 'docs/concepts/durability.md#a-master-and-his-slaves')).toBe(false)
  expect(leadsSomewhere('docs/concepts/durability.md', 'store.md')).toBe(true)
  expect(leadsSomewhere('docs/concepts/durability.md', 'docs/internals/store.md')).toBe(false)
})
