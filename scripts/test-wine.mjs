// Runs the tests with Node.js for Windows under Wine. That shows whether the code runs, not how fast or how durably.
import { spawnSync } from 'node:child_process'
import { closeSync, existsSync, mkdirSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { installTool } from './external-tools.mjs'
import { readJson, root } from './steps.mjs'

const TIMEOUT_MS = 60 * 60_000

const onDriveZ = (path) => `Z:${path.replaceAll('/', '\\')}`

/** Needs micromamba, and root or the installed packages of Wine. */
export function testWine() {
  installTool('wine')
  const cwd = mkdtempSync(join(tmpdir(), 'raftmq-wine-'))
  const env = {
    // The variables of `npm run` have paths of Linux.
    ...Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^(npm_|NODE$|INIT_CWD$)/.test(name))),
    LANG: 'C.UTF-8',
    WINEDEBUG: '-all',
    WINEDLLOVERRIDES: 'mscoree,mshtml=',
    WINEPATH: onDriveZ(join(cwd, 'node')),
    WINEPREFIX: join(cwd, 'prefix'),
  }
  const run = (...command) => {
    const { status, error } = spawnSync(command[0], command.slice(1), { cwd, env, stdio: ['ignore', 'ignore', 2] })
    if (status !== 0) throw new Error(`${command.join(' ')} failed: ${error?.message ?? `exit code ${status}`}`)
  }
  try {
    run('micromamba', 'create', '-y', '-p', join(cwd, 'node'), '-c', 'conda-forge', '--platform', 'win-64', 'nodejs=22')
    run('wine', 'winecfg', '-v', 'win10')
    // The build tools need one function that Wine 8 lacks.
    const library = join(env.WINEPREFIX, 'drive_c/windows/system32/bcryptprimitives.dll')
    if (!existsSync(library)) {
      writeFileSync(
        join(cwd, 'prng.def'),
        'LIBRARY bcryptprimitives\nEXPORTS\nProcessPrng = advapi32.SystemFunction036\n',
      )
      run('x86_64-w64-mingw32-as', '-o', 'empty.o', '/dev/null')
      run('x86_64-w64-mingw32-ld', '--shared', '-e', '0', '-o', library, 'empty.o', 'prng.def')
    }
    const clone = join(env.WINEPREFIX, 'drive_c/我的 项目/raftmq')
    mkdirSync(clone, { recursive: true })
    // This is the default of Git for Windows.
    run('git', 'clone', '--quiet', '--config', 'core.autocrlf=true', root, clone)
    // npm cannot connect to a registry under Wine 8, so it installs from a cache that is filled here.
    run('npm', 'ci', '--prefix', clone, '--cache', join(cwd, 'cache'), '--os=win32', '--cpu=x64', '--ignore-scripts')
    // A partial installation names its packages, for which npm reads other metadata than for `npm ci`.
    const tools = Object.entries(readJson(join(clone, 'package.json')).devDependencies)
    run('npm', 'cache', 'add', '--cache', join(cwd, 'cache'), ...tools.map((tool) => tool.join('@')))
    rmSync(join(clone, 'node_modules'), { recursive: true })
    Object.assign(env, { npm_config_cache: onDriveZ(join(cwd, 'cache')), npm_config_offline: 'true' })
    // Node.js cannot write to a Linux pipe under Wine.
    const log = openSync(join(cwd, 'test.log'), 'w')
    const options = { cwd: clone, env, stdio: ['ignore', log, log], timeout: TIMEOUT_MS }
    const { status } = spawnSync('wine', ['cmd', '/c', 'npm test -- --project=unit --project=first-steps'], options)
    closeSync(log)
    console.log(readFileSync(join(cwd, 'test.log'), 'utf8'))
    return status ?? 1
  } finally {
    // This ends only the processes of WINEPREFIX.
    spawnSync('wineserver', ['--kill'], { env })
    rmSync(cwd, { recursive: true, force: true, maxRetries: 5 })
  }
}
