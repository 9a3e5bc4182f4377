import { spawnSync } from 'node:child_process'
import { expect, test } from 'vitest'

test('runs any number of cleanups in order and without a warning, except the cancelled ones', () => {
  const program = `
    import { atExit } from '${new URL('../../src/process/at-exit.ts', import.meta.url).href}'
    const cancels = [...'abcdefghijkl'].map((letter) => atExit(() => process.stdout.write(letter)))
    cancels[1]()
    setImmediate(() => process.exit(0))`
  const { stdout, stderr } = spawnSync(process.execPath, ['--input-type=module', '-e', program], { encoding: 'utf8' })
  expect({ stdout, stderr }).toEqual({ stdout: 'acdefghijkl', stderr: '' })
})
