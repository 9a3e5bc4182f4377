/** Machines that boot Debian with systemd, and are set up as in docs/operations/deployment.md. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { commandsOf } from '../docs/pages.ts'
import { eventually, repository, run, sandbox } from './tools.ts'

/** A path in the output directory of `raftmq init`. */
export const config = (...path: string[]): string => join(sandbox('SCRATCH'), 'config', ...path)

/** The commands of the deployment guide that match. */
export const installation = (pattern: RegExp): string =>
  commandsOf('deployment.md', 'Three machines')
    .filter((line) => pattern.test(line))
    .join('\n')

/** The test process has the address that ends with 1. */
let lastNumber = 1

export class Machine {
  readonly name: string

  private constructor(name: string) {
    this.name = name
  }

  /** Boots machines, in which each of `builds` is mounted under its name. The output directory of `raftmq init` must exist. */
  static boot(names: readonly string[], builds: Record<string, string> = {}): Promise<Machine[]> {
    const mounts = [
      `--bind-ro=${config('hosts')}:/srv/hosts`,
      ...Object.entries({ current: repository, ...builds }).map(([name, path]) => `--bind-ro=${path}:/opt/${name}`),
    ]
    return Promise.all(
      names.map(async (name) => {
        await run('bash', ['test/deploy/engines/machine.sh', name, String(++lastNumber), ...mounts])
        const machine = new Machine(name)
        await machine.shell(installation(/^(?:useradd|install -d) /))
        await machine.install('current')
        return machine
      }),
    )
  }

  /** Runs a command line as root. */
  shell(line: string): Promise<string> {
    const init = readFileSync(`/run/machines/${this.name}`, 'utf8').trim()
    return run('nsenter', ['--all', `--target=${init}`, 'env', '-i', 'PATH=/usr/sbin:/usr/bin', 'sh', '-ec', line])
  }

  /** Links a build where `npm install --global` would, which needs a registry, and installs its units. */
  async install(build: string): Promise<void> {
    await this.shell(`ln -sf /opt/${build}/dist/cli/main.js /usr/local/bin/raftmq
      cp /opt/${build}/deploy/systemd/*.service /etc/systemd/system
      systemctl daemon-reload`)
  }

  /** Installs those of the files that `raftmq init` wrote for this machine which match a shell pattern. */
  async configure(pattern: string): Promise<void> {
    await this.shell(`install -o raftmq -m 600 /srv/hosts/${this.name}/${pattern} /etc/raftmq`)
  }

  /** A property of a unit, such as `MainPID`. */
  async show(unit: string, property: string): Promise<string> {
    return (await this.shell(`systemctl show --value --property=${property} ${unit}`)).trim()
  }

  /** Kills the process of a unit, and waits until systemd has started another. */
  async crash(unit: string): Promise<void> {
    const killed = await this.show(unit, 'MainPID')
    await this.shell(`systemctl kill --signal=KILL ${unit}`)
    await eventually(async () => {
      if ([killed, '0'].includes(await this.show(unit, 'MainPID'))) throw new Error(`${unit} has not restarted`)
    })
  }

  /** `path` starts with the port. */
  waitUntilReady(path = '5557/ready'): Promise<string> {
    const flags = ['-sS', '--fail-with-body', '--max-time', '30', '--cacert', config('admin/ca.pem')]
    return eventually(() => run('curl', [...flags, `https://${this.name}:${path}`]))
  }
}

/** The last lines that the units have logged on each machine. */
export async function journals(machines: readonly Machine[]): Promise<string> {
  const tails = machines.map((machine) => machine.shell("journalctl --no-pager --lines=25 --unit='raftmq-*'"))
  return (await Promise.all(tails)).join('\n')
}
