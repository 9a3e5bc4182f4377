import { expect } from '@playwright/test'
import { runRaftmq } from '../../testkit/raftmq-up.ts'
import { TestCluster } from './cluster.ts'
import { row, test } from './fixtures.ts'

test('a mirror shows its lag, a lost source and a forced promotion', async ({ page, own }, { outputDir }) => {
  const source = new TestCluster()
  try {
    await Promise.all([source.up('--nodes', '1'), own.up('--nodes', '1')])
    await runRaftmq(['topic', 'create', 'orders', '-n', source.namesrv])
    await runRaftmq(['mirror', 'create', 'dr', '--from', source.namesrv, '--topics', 'ord*', '-n', own.namesrv])
    await page.goto(`${own.url}/mirrors`)
    await expect(row(page, 'ord*')).toContainText('Copying')
  } finally {
    await source.stop()
  }
  await expect(row(page, 'ord*')).toContainText('Has problems')
  await expect(page.getByRole('main')).toContainText('the source is unreachable')
  await page.screenshot({ path: `${outputDir}/mirrors.png` })
  await runRaftmq(['mirror', 'promote', 'dr', '--force', '--yes', '-n', own.namesrv])
  await expect(page.getByRole('main')).toContainText('dr was promoted by force')
})
