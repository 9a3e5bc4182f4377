import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { runScript } from './run-script.ts'

const directory = new URL('scripts/', import.meta.url)

// RAFT_SCRIPTS_REWRITE=1 overwrites the expected output. Review every changed line before committing it.
const rewrite = process.env['RAFT_SCRIPTS_REWRITE'] === '1'

for (const file of readdirSync(directory).filter((name) => name.endsWith('.txt'))) {
  test(`${file.slice(0, -4).replaceAll('-', ' ')}: matches the recorded transcript`, async () => {
    const path = new URL(file, directory)
    const before = readFileSync(path, 'utf8')
    const after = await runScript(before)
    expect(after).not.toContain('VIOLATION')
    if (rewrite) writeFileSync(path, after)
    else expect(after).toBe(before)
  })
}
