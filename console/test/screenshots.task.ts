/**
 * npm test -- console --project=screenshots: saves every page in both themes for review, and the README's picture.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { expect, type Page } from '@playwright/test'
import { act, button, row, test } from './fixtures.ts'
import { PAGES } from './seed.ts'

const directory = fileURLToPath(new URL('../../node_modules/.cache/raftmq/screenshots/', import.meta.url))

test.use({ baseURL: ({ shared }, use) => use(shared.url) })

async function save(page: Page, name: string, fullPage = false): Promise<void> {
  await expect(page.locator('[aria-busy]')).toHaveCount(0)
  for (const colorScheme of ['light', 'dark'] as const) {
    await page.emulateMedia({ colorScheme })
    await expect(page.locator('html')).toHaveAttribute('data-mantine-color-scheme', colorScheme)
    await page.screenshot({
      path: `${directory}${name.replaceAll(/\W+/g, '-')}-${colorScheme}.png`,
      fullPage,
      animations: 'disabled',
    })
  }
}

test('pages and dialogs', async ({ page, own }) => {
  for (const [path, text] of Object.entries(PAGES)) {
    await page.goto(path)
    await expect(page.getByRole('main')).toContainText(text)
    await save(page, path.slice(1))
  }
  const dialogs = {
    '/groups/shipping': 'Reset offsets',
    '/topics/orders': 'Send message',
    '/topics': 'Create topic',
    '/users': 'Add rule',
    '/topics/payments': 'Delete',
  }
  for (const [path, name] of Object.entries(dialogs)) {
    await page.goto(path)
    await button(page, name).click()
    await expect(page.getByRole('dialog')).toBeVisible()
    await save(page, `dialog ${name}`)
  }
  await page.goto('/topics/orders')
  await row(page, 'order-23').getByRole('link').click()
  await expect(page.locator('pre')).toBeVisible()
  await save(page, 'message')
  await own.secured()
  await page.goto(own.url)
  await expect(button(page, 'Log in')).toBeVisible()
  await save(page, 'login')
  console.log(`Saved in ${directory}`)
})

test('a cluster under load after an election', async ({ page, shared }) => {
  await shared.api('startChaosLoad', { messagesPerSecond: 2_000 })
  await page.goto('/chaos')
  await sleep(40_000)
  await act(page, 'Kill leader')
  await sleep(2_500)
  await save(page, 'chaos during', true)
  await page.goto('/cluster')
  await sleep(20_000)
  await save(page, 'readme')
  await button(page, '中文').click()
  await save(page, 'chinese', true)
  await page.goto('/chaos')
  await button(page, '停止并校验').click()
  await expect(page.getByRole('alert')).toBeVisible()
  await save(page, 'chaos done', true)
  await page.setViewportSize({ width: 420, height: 900 })
  await page.goto('/cluster')
  await expect(page.getByRole('article')).toHaveCount(3)
  await save(page, 'narrow')
})

test('the chaos panel in the README', async ({ page, own }) => {
  const path = fileURLToPath(new URL('../../docs/images/chaos-panel.png', import.meta.url))
  await own.up()
  await page.goto(`${own.url}/chaos`)
  await button(page, 'Start load').click()
  for (let kills = 0; kills < 2; kills++) {
    await sleep(19_000)
    await act(page, 'Kill leader')
  }
  await sleep(19_000)
  await button(page, 'Stop and verify').click()
  await expect(page.getByRole('alert')).toContainText('Nothing was lost')
  await page.setViewportSize({ width: 1_440, height: await page.evaluate(() => document.body.scrollHeight) })
  await page.screenshot({ path, animations: 'disabled' })
})
