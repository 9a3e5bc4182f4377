/** Carrying users and ACLs between secured clusters. */
import { existsSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'
import { root, SeparateGroups } from '../../support/separate-groups.ts'
import { A, createTopic, site } from './sites.ts'

const shop = { accessKey: 'shop', secretKey: 'shop-secret' }

async function clusters(properties: Readonly<Record<string, string>>) {
  const source = await SeparateGroups.start()
  const destination = await SeparateGroups.start(A)
  await source.start(A, properties)
  await source.call(A, 'createUser', { username: shop.accessKey, password: shop.secretKey })
  expect((await source.run('acl set shop Topic:orders --actions Pub,Get')).error).toBeUndefined()
  await source.admin().createTopic({ topic: 'orders', queues: 1 })
  const directory = temporaryDirectory()
  return { source, destination, directory, exporting: `metadata export --broker ${A} --dir ${directory}` }
}

test('an export says that it leaves out users, and fails if their passwords are withheld', async () => {
  const { source, directory, exporting } = await clusters({})
  expect((await source.run(`${exporting} --users`)).error).toContain('exposeUserPasswords=true')
  expect(existsSync(join(directory, 'users.json'))).toBe(false)
  expect((await source.run(exporting)).notes).toContain('has 2 users; add --users')
})

test('an import creates the exported users and ACLs, and does not lock itself out', async () => {
  const { source, destination, directory, exporting } = await clusters({ exposeUserPasswords: 'true' })
  const file = join(directory, 'users.json')
  expect((await source.run(`${exporting} --users`)).error).toBeUndefined()
  expect(statSync(file).mode & 0o077).toBe(0)
  const { out } = await destination.run(`metadata import ${file} --broker ${A}`)
  expect(out).toMatch(/root +skipped +the import runs as this user\n.*shop +created.*\nacl +shop +created/)
  expect(await destination.call(A, 'listAcls', {})).toEqual(await source.call(A, 'listAcls', {}))
  await expect(destination.admin(shop).createTopic({ topic: 'other' })).rejects.toThrow('User:shop has no permission')
})

test('a promotion is blocked until the users and ACLs of the source are here', async () => {
  const { source, destination, directory } = await clusters({ exposeUserPasswords: 'true' })
  writeFileSync(join(directory, 'password'), root.secretKey)
  const credentials = `--source-user root --source-password-file ${join(directory, 'password')}`
  const create = `mirror create move --from ${source.namesrv} -t * ${credentials}`
  const dryRun = async (more = '') => (await destination.run(`mirror promote move --dry-run${more}`)).error
  expect((await destination.run(create)).notes).toContain('missing or different here: shop.')
  expect(await dryRun()).toContain('missing or different here: shop.')
  expect((await destination.run(create)).error).toContain('mirror move already exists')
  expect(await dryRun(' --accept users')).toBeUndefined()
  for (const change of [
    () => source.call(A, 'updateUser', { username: 'shop', password: 'rotated' }),
    () => source.run('acl set shop Topic:orders --actions Sub'),
  ]) {
    expect((await destination.run(`${create.replace('create', 'set')} --copy-users`)).error).toBeUndefined()
    expect(await dryRun()).toBeUndefined()
    await change()
    expect(await dryRun()).toContain('missing or different here: shop.')
  }
})

test('a promotion is blocked if the applications of the source need no credentials there', async () => {
  const source = await site()
  const destination = await SeparateGroups.start(A)
  await createTopic(source, 'orders')
  const { notes } = await destination.run(`mirror create move --from ${source.namesrv} -t orders`)
  expect(notes).toContain('will block the promotion: applications may lack credentials')
  for (const flag of ['--dry-run', '--yes']) {
    expect((await destination.run(`mirror promote move ${flag}`)).error).toContain('--accept credentials')
  }
  await source.send('orders', ['not fenced'])
  expect((await destination.run('mirror promote move --dry-run --accept credentials')).error).toBeUndefined()
})
