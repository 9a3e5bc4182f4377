// Fills the cache of npm test -- deploy from the packages of Debian, conda-forge and Go. Nothing is installed on the
// host.
import { spawnSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import {
  copyFileSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
} from 'node:fs'
import { homedir } from 'node:os'
import { join } from 'node:path'
import { npm, root } from './steps.mjs'

const cache = join(process.env.XDG_CACHE_HOME ?? join(homedir(), '.cache'), 'raftmq-deploy')

/** The Debian package of each program that the engines need. */
const PACKAGES = {
  'ansible-playbook': 'ansible-core',
  conntrack: 'conntrack',
  containerd: 'containerd',
  debootstrap: 'debootstrap',
  dockerd: 'docker.io',
  ip: 'iproute2',
  ipset: 'ipset',
  iptables: 'iptables',
  runc: 'runc',
  ssh: 'openssh-client',
  'systemd-nspawn': 'systemd-container',
}
const KUBERNETES = ['server', 'node', 'client'].map((part) => `kubernetes-${part}=1.34`)
const KUBE_ROUTER = 'github.com/cloudnativelabs/kube-router/v2/cmd/kube-router@v2.1.0'
/** The installers mount /proc and may start daemons. */
const CONTAIN = ['unshare', '--mount', '--pid', '--fork', '--kill-child', '--mount-proc']

const has = (program) => spawnSync('sh', ['-c', `command -v ${program}`]).status === 0
const digest = (text) => createHash('sha256').update(text).digest('hex').slice(0, 12)

function run([command, ...args], options) {
  const { status, error, stderr } = spawnSync(command, args, {
    stdio: ['ignore', 'ignore', 'pipe'],
    encoding: 'utf8',
    ...options,
  })
  if (status !== 0) throw new Error(`${command} failed: ${error?.message ?? stderr.trim().slice(-1000)}`)
}

/** Fills a cache entry once. An interrupted run leaves no partial entry. */
export function cached(name, fill) {
  const directory = join(cache, name)
  if (existsSync(directory)) return directory
  console.error(`Preparing ${directory}`)
  const partial = `${directory}.partial`
  rmSync(partial, { recursive: true, force: true })
  mkdirSync(partial, { recursive: true })
  fill(partial)
  renameSync(partial, directory)
  return directory
}

/** A conda environment cannot be renamed, so `cached` does not apply. */
function conda(name, ...packages) {
  const prefix = join(cache, name)
  if (existsSync(join(prefix, 'bin'))) return prefix
  console.error(`Preparing ${prefix}`)
  run(['micromamba', 'create', '-y', '-p', prefix, '-c', 'conda-forge', ...packages])
  return prefix
}

/** Unpacks packages, and the dependencies that the host lacks, into a directory that has only `usr`. */
function debianPackages(packages) {
  return cached(`packages-${digest(packages.join())}`, (directory) => {
    const state = join(directory, 'apt')
    for (const path of ['lists', 'archives']) mkdirSync(join(state, path, 'partial'), { recursive: true })
    const options = [`Dir::State::lists=${state}/lists`, `Dir::Cache=${state}`, 'Debug::NoLocking=1']
    const apt = ['apt-get', '-qq', ...options.flatMap((option) => ['-o', option])]
    if (packages.length > 0) {
      run([...apt, 'update'])
      run([...apt, 'install', '--download-only', '--no-install-recommends', ...packages])
    }
    for (const name of ['bin', 'sbin', 'lib']) {
      mkdirSync(join(directory, 'usr', name), { recursive: true })
      symlinkSync(join('usr', name), join(directory, name))
    }
    for (const name of readdirSync(join(state, 'archives')).filter((file) => file.endsWith('.deb'))) {
      const unpack = 'dpkg --fsys-tarfile "$0" | tar -x --keep-directory-symlink'
      run(['sh', '-c', unpack, join(state, 'archives', name)], { cwd: directory })
    }
    // The package's installer would create these links.
    for (const name of packages.includes('iptables') ? ['iptables', 'ip6tables'] : []) {
      for (const suffix of ['', '-save', '-restore']) {
        symlinkSync('xtables-nft-multi', join(directory, 'usr/sbin', name + suffix))
      }
    }
    rmSync(state, { recursive: true })
  })
}

const CHECKERS = {
  // It comes with Compose, and a machine's own Helm may be too old.
  helm: () => conda('clients', 'kubernetes-helm=4.2.0', 'docker-compose'),
  promtool: () => join(debianPackages(['prometheus']), 'usr'),
  ansible: () => conda('ansible', 'ansible-core'),
}

/** The directories of the named programs. A test whose program is missing is skipped, which fails `.ci/run`. */
export function checkers(...names) {
  const missing = names.filter((name) => name === 'helm' || !has(name))
  return missing.flatMap((name) => {
    try {
      return join(CHECKERS[name](), 'bin')
    } catch (error) {
      console.error(`A tool could not be downloaded: ${error.message}`)
      return []
    }
  })
}

/** Returns the variables with which the scripts in test/deploy/engines find the downloads. Throws if one fails. */
export function downloadEngines(engine) {
  const packages = debianPackages(Object.entries(PACKAGES).flatMap(([program, name]) => (has(program) ? [] : name)))
  const node = conda('node', 'nodejs=26')
  // The equivalent of node:26-slim.
  const base = cached('base', (directory) => {
    const isUnpacked = !has('debootstrap')
    const program = isUnpacked ? join(packages, 'usr/sbin/debootstrap') : 'debootstrap'
    const env = { ...process.env, ...(isUnpacked && { DEBOOTSTRAP_DIR: join(packages, 'usr/share/debootstrap') }) }
    run([...CONTAIN, program, '--variant=minbase', 'bookworm', directory], { env })
    run(['cp', '-a', join(node, 'bin'), join(node, 'lib'), join(directory, 'usr/local')])
    run(['chroot', directory, 'sh', '-c', 'useradd --uid 1000 node && apt-get clean'])
  })
  const derived = (name, script) =>
    cached(name, (directory) => {
      run(['cp', '-a', `${base}/.`, directory])
      const whole = `apt-get update && ${script} && apt-get clean && rm -r /var/lib/apt/lists`
      run([...CONTAIN, 'chroot', directory, 'env', 'DEBIAN_FRONTEND=noninteractive', 'sh', '-c', whole])
    })
  const install = 'apt-get install -y --no-install-recommends'
  // The root of the images of HAProxy and Prometheus.
  const services = () => derived('services', `${install} haproxy prometheus wget`)
  // The root of the systemd machines. They have no network, so the playbook installs the packages in /srv/packages.
  const machine = () =>
    derived(
      'machine',
      `${install} systemd systemd-sysv dbus openssh-server python3 sudo iproute2 iptables && apt-get clean &&
      ${install} --download-only haproxy keepalived libatomic1 && mkdir /srv/packages && mv /var/cache/apt/archives/*.deb /srv/packages`,
    )
  return {
    DEPLOY_PACKAGES: packages,
    DEPLOY_BASE: base,
    ...(engine === 'systemd' && { DEPLOY_MACHINE: machine() }),
    ...(engine !== 'systemd' && {
      DEPLOY_SERVICES: services(),
      DEPLOY_CLIENTS: CHECKERS.helm(),
      DEPLOY_NPM: npmPackages(),
    }),
    ...(engine === 'kubernetes' && {
      DEPLOY_KUBERNETES: conda('kubernetes', ...KUBERNETES, 'etcd', 'cni-plugins', 'coredns'),
      DEPLOY_KUBE_ROUTER: kubeRouter(),
    }),
  }
}

/** Enforces NetworkPolicy. It only writes firewall rules, so it is built without optimization to save time. */
function kubeRouter() {
  return cached(`kube-router-${digest(KUBE_ROUTER)}`, (directory) => {
    const env = { ...process.env, CGO_ENABLED: '0', GOBIN: directory }
    run(['go', 'install', '-gcflags=all=-N -l -dwarf=false', '-ldflags=-s', KUBE_ROUTER], { env })
  })
}

/** A directory with `npm-cache`, with which the image builds offline, and with the `node_modules` of an image. */
function npmPackages() {
  return cached(`npm-${digest(readFileSync(join(root, 'package-lock.json')))}`, (directory) => {
    for (const name of ['.npmrc', 'package.json', 'package-lock.json']) {
      copyFileSync(join(root, name), join(directory, name))
    }
    const flags = ['--ignore-scripts', `--cache=${directory}/npm-cache`]
    run([process.execPath, npm(), 'ci', ...flags], { cwd: directory })
    run([process.execPath, npm(), 'prune', '--omit=dev', ...flags], { cwd: directory })
  })
}
