import { expect } from '@playwright/test'
import { client } from './cluster.ts'
import { act, row, stat, test } from './fixtures.ts'

test('a lite group shows the keys that are behind', async ({ page, own }, { outputDir }) => {
  await own.up('--nodes', '1')
  await page.goto(`${own.url}/topics`)
  await act(page, 'Create topic', { Name: 'Orders', 'Message type': 'LITE' })
  await act(page, 'Send message', { Body: 'placed', 'Lite topic': 'order-1' })
  await page.goto(`${own.url}/groups`)
  await act(page, 'Create group', { Name: 'billing', 'Parent topic': 'Orders' })
  for (const liteTopic of ['order-1', 'order-2']) {
    await own.api('sendMessage', { topic: 'Orders', liteTopic, body: 'paid' })
  }

  const consumer = new client.LiteConsumer({ namesrv: own.namesrv, group: 'billing', topic: 'Orders' })
  try {
    await consumer.run(({ liteTopic }) => {
      if (liteTopic === 'order-1') throw new Error('the bank is busy')
    })
    await expect(row(page, 'order-1')).toContainText('Retry')
    await expect(row(page, 'order-2')).toBeHidden()
    await expect(stat(page, 'Lag')).toHaveText('2')
    await page.screenshot({ path: `${outputDir}/lite.png` })
    await page.getByRole('searchbox').fill('order-2')
    await expect(row(page, 'order-2')).toBeVisible()
  } finally {
    await consumer.close()
  }
})
