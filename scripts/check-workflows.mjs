import { spawnSync } from 'node:child_process'
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { installActionlint } from './external-tools.mjs'
import { main, root, summary } from './steps.mjs'

const USAGE = 'npm run check:workflows: checks the GitHub workflows with actionlint (installed with micromamba or Go)'
const DIRECTORY = '.github/workflows'

await main(() => {
  const actionlint = installActionlint()
  if (actionlint === undefined) {
    console.log('Skipped: actionlint is not on the PATH and could not be installed with micromamba or Go')
    console.log(summary({ passed: 0, failed: 0, skipped: 1 }))
    return 0
  }
  // The files are named because actionlint finds them by itself only in a Git checkout.
  const files = readdirSync(join(root, DIRECTORY)).map((name) => join(DIRECTORY, name))
  const failed = spawnSync(actionlint, files, { cwd: root, stdio: 'inherit' }).status === 0 ? 0 : 1
  console.log(summary({ passed: 1 - failed, failed, skipped: 0 }))
  return failed
}, USAGE)
