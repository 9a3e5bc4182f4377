import { join } from 'node:path'
import { checkLicenses } from './licenses.mjs'
import { setUp } from './setup.mjs'
import { main, root } from './steps.mjs'

await main(async () => {
  await setUp('tools', 'release')
  checkLicenses(join(root, 'dist'))
}, 'node scripts/check-licenses.mjs: checks the licenses of everything that the packages install or contain')
