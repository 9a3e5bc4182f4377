import { spawnSync } from 'node:child_process'
import { main, summary } from './steps.mjs'

const USAGE =
  'node scripts/mosquitto.mjs: installs Mosquitto, its clients and Eclipse Paho for the MQTT tests (needs root and apt-get)'
const PACKAGES = ['mosquitto', 'mosquitto-clients', 'python3-paho-mqtt']

const succeeds = (command, ...args) =>
  spawnSync(command, args, { stdio: 'ignore', env: { ...process.env, DEBIAN_FRONTEND: 'noninteractive' } }).status === 0
const isInstalled = () => succeeds('dpkg', '-s', ...PACKAGES)

await main(() => {
  if (!isInstalled() && process.getuid?.() === 0) {
    succeeds('apt-get', 'update')
    succeeds('apt-get', 'install', '-y', '--no-install-recommends', ...PACKAGES)
  }
  const passed = isInstalled() ? 1 : 0
  if (passed === 0) console.log('Mosquitto could not be installed (it needs root, apt-get and network access)')
  console.log(summary({ passed, failed: 0, skipped: 1 - passed }))
}, USAGE)
