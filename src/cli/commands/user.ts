import { Option } from 'commander'
import type { Command } from 'commander'
import { Access } from '../../client/admin/access.ts'
import type { UserSettings } from '../../client/admin/access.ts'
import type { Which } from '../../client/admin/connection.ts'
import { isTerminal, promptSecrets, readSecret } from '../support/secret-input.ts'
import { counted, jsonOption, namesrvOption, note, print, processIo, table, tell, withConnection } from './client-io.ts'
import type { ClientIo } from './client-io.ts'
import { withWhich } from './broker-selection.ts'

interface UserFlags extends Which {
  readonly namesrv: string
  readonly json?: boolean
}

interface SettingFlags extends UserFlags {
  readonly password?: string
  readonly passwordFile?: string
  readonly passwordStdin?: boolean
  readonly askPassword?: boolean
  readonly super?: boolean
  readonly normal?: boolean
  readonly enable?: boolean
  readonly disable?: boolean
}

interface CopyFlags extends UserFlags {
  readonly from: string
  readonly to: string
}

const settings = (one: Command): Command =>
  withWhich(one)
    .option('--password <text>', 'the password; visible in the process list and the shell history')
    .addOption(new Option('--password-file <file>', 'read the password from a file').conflicts('password'))
    .addOption(new Option('--password-stdin', 'read it from standard input').conflicts(['password', 'passwordFile']))
    .addOption(new Option('--ask-password', 'prompt for it').conflicts(['password', 'passwordFile', 'passwordStdin']))
    .option('--super', 'may do everything')
    .addOption(new Option('--normal', 'may do what it has a right to').conflicts('super'))

export function register(program: Command, io: ClientIo = processIo()): void {
  const user = program
    .command('user')
    .summary('list, show, create, change, delete or copy users of brokers that control access')
    .description('Users of brokers that control access (docs/operations/security.md). Each broker group has its own.')
  const command = (words: string, description: string): Command =>
    user.command(words).description(description).addOption(namesrvOption()).addOption(jsonOption())

  withWhich(command('list', 'list all users')).action(({ json = false, ...flags }: UserFlags) =>
    withConnection(flags, io, async (at) => {
      const users = (await new Access(at).users(flags)).map(({ username = '', userType = '', userStatus = '' }) => {
        return { username, userType, userStatus }
      })
      if (json) return print(io, `${JSON.stringify(users)}\n`)
      if (users.length === 0) return note(io, 'there are no users')
      const rows = users.map(({ username, userType, userStatus }) => [username, userType, userStatus])
      await print(io, table(['user', 'type', 'status'], rows))
    }),
  )
  withWhich(command('show <name>', 'show one user')).action((name: string, { json = false, ...flags }: UserFlags) =>
    withConnection(flags, io, async (at) => {
      const found = await new Access(at).user(name, flags)
      if (found === undefined) throw new Error(`there is no user ${name}`)
      const rows = Object.entries(found)
        .filter(([, value]) => value !== undefined)
        .map(([key, value]) => [key, String(value)])
      await print(io, json ? `${JSON.stringify(found)}\n` : table(['', ''], rows).trimStart())
    }),
  )
  settings(command('create <name>', 'create a user')).action((name: string, flags: SettingFlags) =>
    withConnection(flags, io, async (at) => {
      const password = await passwordOf(name, { ...flags, askPassword: true }, io)
      await new Access(at).createUser(name, settingsOf(flags, password), flags)
      await tell(io, flags, `the user ${name} is there`, { command: 'user create', user: name })
    }),
  )
  settings(command('set <name>', 'change a user; what is not named stays'))
    .option('--enable', 'is let in')
    .addOption(new Option('--disable', 'is not let in any more').conflicts('enable'))
    .action((name: string, flags: SettingFlags) =>
      withConnection(flags, io, async (at) => {
        await new Access(at).updateUser(name, settingsOf(flags, await passwordOf(name, flags, io)), flags)
        await tell(io, flags, `the user ${name} is changed`, { command: 'user set', user: name })
      }),
    )
  withWhich(command('delete <name>', 'delete a user, with all that it may do')).action(
    (name: string, flags: UserFlags) =>
      withConnection(flags, io, async (at) => {
        await new Access(at).deleteUser(name, flags)
        await tell(io, flags, `the user ${name} is deleted`, { command: 'user delete', user: name })
      }),
  )
  command('copy [names...]', 'copy users from one broker group to another, all unless some are named')
    .requiredOption('--from <broker>', 'the group that has them')
    .requiredOption('--to <broker>', 'the group that is to have them')
    .action((names: readonly string[], { from, to, ...flags }: CopyFlags) =>
      withConnection(flags, io, async (at) => {
        const users = await new Access(at).copyUsers(names, from, to)
        await tell(io, flags, `${counted(users.length, 'user')} copied to ${to}`, {
          command: 'user copy',
          users,
          from,
          to,
        })
      }),
    )
}

async function passwordOf(name: string, flags: SettingFlags, io: ClientIo): Promise<string | undefined> {
  const file = flags.passwordStdin === true ? '-' : flags.passwordFile
  if (file !== undefined) return readSecret(file, io)
  if (flags.password !== undefined || flags.askPassword !== true) return flags.password
  if (!isTerminal(io))
    throw new Error('no terminal to prompt for the password: use --password-file or --password-stdin')
  const [password, again] = await promptSecrets([`New password for ${name}: `, 'Repeat it: '], io)
  if (password !== again) throw new Error('the passwords do not match')
  return password
}

function settingsOf(flags: SettingFlags, password: string | undefined): UserSettings {
  return {
    ...(password !== undefined && { password }),
    ...(flags.super === true && { userType: 'Super' }),
    ...(flags.normal === true && { userType: 'Normal' }),
    ...(flags.enable === true && { userStatus: 'enable' }),
    ...(flags.disable === true && { userStatus: 'disable' }),
  }
}
