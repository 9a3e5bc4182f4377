// The development tools that npm cannot install. Debian's packages need root; the others are kept under node_modules.
import { spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import { root } from './steps.mjs'

const TOXIPROXY_MODULE = 'github.com/Shopify/toxiproxy/v2/cmd/server@v2.13.0'
const ACTIONLINT_VERSION = '1.7.12'
/** Instruction counts change with every release of Node.js, so bench/cost/baseline.json is valid for only one. */
const COUNTED_NODE_VERSION = '26.10.0'
const SEAWEEDFS_VERSION = '4.18'
const EXE = process.platform === 'win32' ? '.exe' : ''

const inModules = (...names) => join(root, 'node_modules', ...names)
const firstExisting = (...paths) => paths.find((path) => path !== undefined && existsSync(path))
const onPath = (...names) =>
  firstExisting(
    ...names.flatMap((name) => (process.env.PATH ?? '').split(delimiter).map((one) => join(one, name + EXE))),
  )
const hasPackages = (...packages) => spawnSync('dpkg', ['-s', ...packages], { stdio: 'ignore' }).status === 0

const apt = (...packages) => ({
  needs: `the Debian packages ${packages.join(', ')}, which only root can install`,
  installers: [
    ['apt-get', 'update'],
    ['apt-get', 'install', '-y', '--no-install-recommends', ...packages],
  ],
  env: { DEBIAN_FRONTEND: 'noninteractive' },
})
const debian = (...packages) => ({ find: () => hasPackages(...packages), ...apt(...packages) })
const conda = (prefix, name) =>
  ['micromamba', 'conda'].map((program) => [
    program,
    'create',
    '-y',
    '-p',
    inModules(prefix),
    '--override-channels',
    '-c',
    'conda-forge',
    name,
  ])

/** `find` returns the path of a tool, or whether it is present. Its `installers` run in order until it is. */
const TOOLS = {
  actionlint: {
    find: () => firstExisting(onPath('actionlint'), inModules('.actionlint/bin', `actionlint${EXE}`)),
    needs: 'micromamba, conda or Go',
    installers: [
      ...conda('.actionlint', `actionlint=${ACTIONLINT_VERSION}`),
      ['go', 'install', `github.com/rhysd/actionlint/cmd/actionlint@v${ACTIONLINT_VERSION}`],
    ],
    env: { GOBIN: inModules('.actionlint/bin') },
  },
  chromium: {
    find: () => firstExisting(process.env.CHROMIUM_PATH, onPath('chromium', 'google-chrome', 'chromium-browser')),
    ...apt('chromium', 'fonts-dejavu-core'),
    needs: 'Chromium or Chrome on the PATH or in CHROMIUM_PATH, or root to install the Debian package',
  },
  'counted-node': {
    find: () => firstExisting(inModules(`.node-${COUNTED_NODE_VERSION}/bin/node`)),
    needs: 'micromamba or conda',
    installers: conda(`.node-${COUNTED_NODE_VERSION}`, `nodejs=${COUNTED_NODE_VERSION}`),
  },
  faults: debian('libfaketime', 'nftables', 'iproute2'),
  haproxy: {
    find: () => onPath('haproxy') && onPath('ip'),
    ...apt('haproxy', 'iproute2'),
    needs: 'haproxy and ip on the PATH (Debian has them in /usr/sbin), or root to install the Debian packages',
  },
  mosquitto: debian('mosquitto', 'mosquitto-clients', 'python3-paho-mqtt'),
  seaweedfs: {
    find: () => firstExisting(inModules('.seaweedfs/bin', `weed${EXE}`)),
    needs: 'micromamba or conda',
    installers: conda('.seaweedfs', `seaweedfs=${SEAWEEDFS_VERSION}`),
  },
  toxiproxy: {
    find: () => firstExisting(inModules('.toxiproxy', `server${EXE}`)),
    needs: 'Go',
    installers: [['go', 'install', TOXIPROXY_MODULE]],
    env: { GOBIN: inModules('.toxiproxy') },
  },
  valgrind: debian('valgrind', 'gcc', 'libc6-dev'),
  wine: debian('wine', 'wine64', 'binutils-mingw-w64-x86-64'),
}

export const toolNames = Object.keys(TOOLS)

/** Installs a tool unless it is present, and returns what its `find` does. Throws if it cannot be installed. */
export function installTool(name) {
  if (!toolNames.includes(name)) throw new Error(`unknown tool ${name}; choose from ${toolNames.join(', ')}`)
  const { find, needs, installers, env } = TOOLS[name]
  let lastError = ''
  for (const [command, ...args] of installers) {
    if (find()) break
    const options = { env: { ...process.env, ...env }, stdio: ['ignore', 'ignore', 'pipe'], encoding: 'utf8' }
    lastError = spawnSync(command, args, options).stderr?.trim().slice(-500) || lastError
  }
  const found = find()
  if (!found) throw new Error(`cannot install ${name}; it needs ${needs}\n${lastError}`.trim())
  return found
}
