import { expect } from '@playwright/test'
import { act, row, stat, test } from './fixtures.ts'

test('the console works with a node down, and explains a lost majority and a lost console', async ({ page, own }) => {
  await own.up('--no-restart')
  const health = page.getByRole('status', { name: 'Cluster health' })
  await page.goto(own.url)
  await expect(health).toHaveText('Healthy')

  const first = await own.healthy()
  await own.kill(first)
  await expect(page.getByRole('article', { name: first })).toContainText('Down')
  await expect(page.getByRole('region', { name: 'Timeline' })).toContainText(`${first} went down`)
  await expect(stat(page, 'Leader')).toHaveText(new RegExp(`^(?!${first})n\\d$`))
  await expect(health).toHaveText('Degraded')
  const second = await stat(page, 'Leader').innerText()

  await page.getByRole('link', { name: 'Topics' }).click()
  await expect(page.getByText('No topics yet')).toBeVisible()
  await act(page, 'Create topic', { Name: 'orders' })
  await act(page, 'Send message', { Body: 'sent with a node down' })
  await expect(row(page, 'sent with a node down')).toBeVisible()

  await page.getByRole('link', { name: 'Cluster' }).click()
  await own.kill(second)
  await expect(page.getByRole('alert').filter({ hasText: 'broker-a has no leader' })).toBeVisible()
  await expect(stat(page, 'Nodes up')).toHaveText('1 / 3')

  await own.stop()
  await expect(health).toHaveText('Disconnected')
  await expect(page.getByText('The console is not responding. Showing data from').first()).toBeVisible()
})
