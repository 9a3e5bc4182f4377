/** Writes generated results into the documentation. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { checkout } from '../testkit/paths.ts'

/** Replaces the text between `<!-- generated: NAME -->` and the next `<!-- end -->`. */
export function publishSection(name: string, markdown: string, path = `bench/results/${name}.md`): void {
  const file = join(checkout, path)
  const section = new RegExp(`(?<=<!-- generated: ${name} -->).*?(?=<!-- end -->)`, 's')
  const page = readFileSync(file, 'utf8')
  if (!section.test(page)) throw new Error(`${file} has no generated section named ${name}`)
  writeFileSync(
    file,
    page.replace(section, () => `\n\n${markdown}\n\n`),
  )
}
