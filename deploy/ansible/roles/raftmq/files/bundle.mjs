// node bundle.mjs PACKAGE CACHE ARCHITECTURE...: archives RaftMQ with its dependencies for Linux hosts, which then need
// no registry. Prints the archive of each architecture as JSON. An archive is named after its package's contents, and
// reused.
import { execFileSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import * as fs from 'node:fs'
import { join, resolve } from 'node:path'

const CPUS = { x86_64: 'x64', aarch64: 'arm64' }
const [packagePath, cache, ...architectures] = process.argv.slice(2)
const source = resolve(packagePath)
// The tar of macOS would add its metadata as files.
const env = { ...process.env, COPYFILE_DISABLE: '1', npm_config_loglevel: 'error' }
const run = (cwd, program, ...args) => execFileSync(program, args, { cwd, env, stdio: ['ignore', 2, 2] })

if (!fs.existsSync(source)) {
  console.error(`raftmq_package is ${source}, which does not exist; give the absolute path of a directory or a tarball`)
  process.exit(1)
}
fs.mkdirSync(cache, { recursive: true })
const work = fs.mkdtempSync(join(cache, 'partial-'))
try {
  const tarball = fs.statSync(source).isDirectory() ? pack() : source
  // Only a clone has a lock file.
  const lockFiles = [join(source, 'package-lock.json')].filter((path) => fs.existsSync(path))
  const hash = createHash('sha256')
  for (const path of [tarball, ...lockFiles]) hash.update(fs.readFileSync(path))
  const digest = hash.digest('hex').slice(0, 12)
  const archives = architectures.map((name) => [name, bundle(tarball, lockFiles[0], digest, CPUS[name])])
  console.log(JSON.stringify(Object.fromEntries(archives)))
} finally {
  fs.rmSync(work, { recursive: true, force: true })
}

function pack() {
  if (fs.existsSync(join(source, 'scripts/build.mjs'))) run(source, process.execPath, 'scripts/build.mjs')
  run(work, 'npm', 'pack', '--ignore-scripts', source)
  return join(work, fs.readdirSync(work)[0])
}

function bundle(tarball, lockFile, digest, cpu) {
  const directory = join(work, cpu, 'package')
  fs.mkdirSync(directory, { recursive: true })
  run(directory, 'tar', '-xzf', tarball, '--strip-components=1')
  const manifest = JSON.parse(fs.readFileSync(join(directory, 'package.json'), 'utf8'))
  const archive = join(cache, `raftmq-${manifest.version}-${digest}-${cpu}.tar.gz`)
  if (fs.existsSync(archive)) return archive
  if (lockFile === undefined) {
    fs.writeFileSync(join(directory, 'package.json'), JSON.stringify({ ...manifest, devDependencies: {} }))
  } else fs.copyFileSync(lockFile, join(directory, 'package-lock.json'))
  const flags = ['--omit=dev', '--ignore-scripts', '--prefer-offline', '--no-audit', '--no-fund']
  const platform = ['--os=linux', '--libc=glibc', `--cpu=${cpu}`]
  run(directory, 'npm', lockFile === undefined ? 'install' : 'ci', ...flags, ...platform)
  // The units look for the command in this directory.
  fs.mkdirSync(join(directory, '.bin'))
  const command = typeof manifest.bin === 'string' ? manifest.bin : manifest.bin.raftmq
  fs.chmodSync(join(directory, command), 0o755)
  fs.symlinkSync(join('..', command), join(directory, '.bin/raftmq'))
  run(join(work, cpu), 'tar', '-czf', 'archive.tar.gz', 'package')
  fs.renameSync(join(work, cpu, 'archive.tar.gz'), archive)
  return archive
}
