import { installToxiproxy } from './external-tools.mjs'
import { main, summary } from './steps.mjs'

const USAGE = 'node scripts/toxiproxy.mjs: installs the Toxiproxy server for the chaos suite and its tests (needs Go)'

await main(() => {
  const isInstalled = installToxiproxy() !== undefined
  if (!isInstalled) console.log('Toxiproxy could not be installed (it needs Go and network access)')
  console.log(summary({ passed: isInstalled ? 1 : 0, failed: 0, skipped: isInstalled ? 0 : 1 }))
}, USAGE)
