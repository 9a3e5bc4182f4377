import { spawnSync } from 'node:child_process'
import { main, summary } from './steps.mjs'

const USAGE = 'node scripts/haproxy.mjs: installs HAProxy and iproute2 for the failover tests (needs root and apt-get)'

const succeeds = (command, ...args) =>
  spawnSync(command, args, { stdio: 'ignore', env: { ...process.env, DEBIAN_FRONTEND: 'noninteractive' } }).status === 0
const isInstalled = () => succeeds('haproxy', '-v') && succeeds('ip', '-V')

await main(() => {
  if (!isInstalled() && process.getuid?.() === 0) {
    succeeds('apt-get', 'update')
    succeeds('apt-get', 'install', '-y', '--no-install-recommends', 'haproxy', 'iproute2')
  }
  const passed = isInstalled() ? 1 : 0
  if (passed === 0) console.log('HAProxy could not be installed (it needs root, apt-get and network access)')
  console.log(summary({ passed, failed: 0, skipped: 1 - passed }))
}, USAGE)
