/** Access to the repository's Markdown pages. Paths are relative to the repository root. */
import { readdirSync, readFileSync } from 'node:fs'
import { pathToFileURL } from 'node:url'
import { present } from '../../src/lib/assert.ts'
import { checkout } from '../../testkit/paths.ts'

export const root = pathToFileURL(`${checkout}/`)

const generated = /^(?:\..*|node_modules|dist|coverage|target)$/

/** All files under `directory`, except build output and dependencies. */
export function filesIn(directory: string): string[] {
  return readdirSync(new URL(directory, root), { withFileTypes: true })
    .filter(({ name }) => !generated.test(name) && directory + name !== 'docs/api')
    .flatMap((entry) => (entry.isDirectory() ? filesIn(`${directory}${entry.name}/`) : [directory + entry.name]))
}

export const readPage = (path: string): string => readFileSync(new URL(path, root), 'utf8')

/** The contents of the fenced code blocks in `language`, including those indented in a list. */
export function codeBlocks(page: string, language: string): string[] {
  const fence = new RegExp(`^ *\`\`\`${language}\n(.*?)^ *\`\`\`$`, 'gms')
  return [...readPage(page).matchAll(fence)].map(([, code = '']) => code)
}

/** The English pages whose commands are tested, by file name. */
export const guides: ReadonlyMap<string, string> = new Map(
  ['README.md', 'docs/getting-started.md', 'docs/client/java.md']
    .concat(filesIn('docs/tutorials/'), filesIn('docs/operations/'))
    .filter((path) => !path.endsWith('.zh-CN.md'))
    .map((path) => [path.replace(/.*\//, ''), path]),
)

/** The commands of a shell block, one for each logical line and without comments. */
export const commandsIn = (code: string): string[] =>
  code
    .replaceAll(/ *\\\n */g, ' ')
    .split('\n')
    .map((line) => line.replace(/(?:^| )#.*/, '').trim())
    .filter((line) => line !== '')

/**
 * The code blocks in `language` of one of the `guides`, without their indentation, by the heading that precedes them.
 */
export function sectionsOf(guide: string, language = 'sh'): Map<string, string[]> {
  const sections = new Map<string, string[]>()
  const parts = readPage(present(guides.get(guide), guide)).matchAll(/^#+ ([^\n]+)|^( *)```(\w*)\n(.*?)^ *```$/gms)
  let heading = ''
  for (const [, title, indentation, found, code = ''] of parts) {
    heading = title ?? heading
    if (found !== language) continue
    sections.set(heading, [...(sections.get(heading) ?? []), code.replaceAll(new RegExp(`^${indentation}`, 'gm'), '')])
  }
  return sections
}

export const blocksOf = (guide: string, heading: string, language = 'sh'): string[] =>
  present(sectionsOf(guide, language).get(heading), `${language} blocks under "${heading}" in ${guide}`)

export const commandsOf = (guide: string, heading: string): string[] => blocksOf(guide, heading).flatMap(commandsIn)
