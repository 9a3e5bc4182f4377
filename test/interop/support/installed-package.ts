/** Packs the package and installs it in a directory outside the checkout. */
import { execFile } from 'node:child_process'
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { parseJson } from '../../../testkit/json.ts'
import { checkout, temporaryFolder } from '../../../testkit/paths.ts'

const run = promisify(execFile)

/** The oldest supported TypeScript version. */
const OLDEST_TYPESCRIPT = '5.4.5'

export interface Compiler {
  readonly module: string
  readonly moduleResolution: string
  /** Use the oldest supported compiler instead of the checkout's. */
  readonly isOldest?: boolean
}

export class InstalledPackage {
  readonly folder: string

  private constructor(folder: string) {
    this.folder = folder
  }

  /** Installs the package together with an example and its dependencies. */
  static async withExample(example: string): Promise<InstalledPackage> {
    const folder = temporaryFolder('package')
    const source = join(checkout, 'examples', example)
    const [packed] = parseJson<{ filename: string }[]>(
      await npm(checkout, 'pack', '--json', '--ignore-scripts', '--pack-destination', folder),
    )
    const wanted = parseJson<{ dependencies: Record<string, string> }>(
      readFileSync(join(source, 'package.json'), 'utf8'),
    )
    const dependencies = {
      ...wanted.dependencies,
      raftmq: `file:${packed?.filename ?? ''}`,
      typescript: OLDEST_TYPESCRIPT,
    }
    writeFileSync(join(folder, 'package.json'), JSON.stringify({ ...wanted, dependencies }))
    writeFileSync(join(folder, 'main.mjs'), readFileSync(join(source, 'main.mjs')))
    await npm(folder, 'install', '--no-audit', '--no-fund', '--prefer-offline', '--loglevel=error')
    return new InstalledPackage(folder)
  }

  write(name: string, text: string): void {
    writeFileSync(join(this.folder, name), text)
  }

  /** Runs a program in the directory and resolves with its output. Rejects on failure or timeout. */
  async run(program: string, ...rest: string[]): Promise<string> {
    const { stdout } = await run(process.execPath, [program, ...rest], { cwd: this.folder, timeout: 60_000 })
    return stdout
  }

  /** Type-checks a source file. Resolves with the compiler's errors, or an empty string. */
  async typeErrors(source: string, compiler: Compiler): Promise<string> {
    const options = ['--noEmit', '--strict', '--exactOptionalPropertyTypes', '--target', 'es2022', '--types', 'node']
    const types = ['--typeRoots', join(checkout, 'node_modules/@types')]
    const modules = ['--module', compiler.module, '--moduleResolution', compiler.moduleResolution]
    const tsc = join(compiler.isOldest === true ? this.folder : checkout, 'node_modules/typescript/bin/tsc')
    try {
      await run(process.execPath, [tsc, ...options, ...types, ...modules, source], { cwd: this.folder })
      return ''
    } catch (error) {
      if (error instanceof Error && 'stdout' in error) return String(error.stdout)
      throw error
    }
  }

  remove(): void {
    rmSync(this.folder, { recursive: true, force: true })
  }
}

async function npm(folder: string, ...rest: string[]): Promise<string> {
  const { stdout } = await run('npm', rest, { cwd: folder, shell: process.platform === 'win32' })
  return stdout
}
