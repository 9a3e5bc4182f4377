// Prints the notes of a GitHub release: the section of CHANGELOG.md for its version, and no other.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { main, root } from './steps.mjs'

const USAGE =
  'node scripts/release-notes.mjs VERSION URL: prints the changelog of VERSION, with links to the files under URL'

await main((args) => {
  const { values, positionals } = parseArgs({ args, options: { help: { type: 'boolean' } }, allowPositionals: true })
  if (values.help) return console.log(USAGE)
  if (positionals.length !== 2) throw new Error(`expected a version and a URL\n${USAGE}`)
  const [version, url] = positionals
  const sections = readFileSync(join(root, 'CHANGELOG.md'), 'utf8').split(/^## /m)
  const section = sections.find((text) => text.startsWith(`${version} (`))
  if (section === undefined) {
    throw new Error(`CHANGELOG.md has no section for ${version}; add the heading "## ${version} (YYYY-MM-DD)"`)
  }
  // The page of a release is outside the source tree, so relative links would not work there.
  const absolute = (target) => new URL(target, `${url}/CHANGELOG.md`).href
  const notes = section.slice(section.indexOf('\n')).trim()
  return console.log(notes.replaceAll(/(?<=\]\()[^)\s]+(?=\))/g, absolute))
})
