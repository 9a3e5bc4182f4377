/** Runs the migration guide as it is written. */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { checkout } from '../../../testkit/paths.ts'
import { raftmqProgram } from '../../../testkit/raftmq-up.ts'

/** The code blocks of a section, without their indentation. */
export function blocksOf(heading: string, language: string): string[] {
  const page = readFileSync(join(checkout, 'docs/operations/migration.md'), 'utf8')
  const section = page.split(new RegExp(`^#+ ${heading}\n`, 'm'))[1]?.split(/^#+ /m)[0] ?? ''
  const blocks = [...section.matchAll(new RegExp(`^ *\`\`\`${language}\n(.*?)^ *\`\`\`$`, 'gms'))]
  assert.ok(blocks.length > 0, `the ${language} blocks of "${heading}"`)
  return blocks.map(([, code = '']) => code.replaceAll(/^ +/gm, ''))
}

/** Runs shell commands of the guide, with its paths inside `directory`. Returns their output. */
export async function runCommands(
  text: string,
  directory: string,
  env: Readonly<Record<string, string>>,
): Promise<string> {
  const commands = text
    .replaceAll('/home/rocketmq/', 'rocketmq-')
    .replaceAll('/etc/raftmq/', '')
    .replaceAll(/^raftmq /gm, `'${process.execPath}' '${raftmqProgram()}' `)
  const options = { cwd: directory, env: { ...process.env, ...env } }
  const { stdout, stderr } = await promisify(execFile)('sh', ['-ec', commands], options)
  return stdout + stderr
}

/** Runs all shell blocks of a section. */
export const follow = (heading: string, directory: string, namesrv: string): Promise<string> =>
  runCommands(blocksOf(heading, 'sh').join(''), directory, { NAMESRV_ADDR: namesrv })
