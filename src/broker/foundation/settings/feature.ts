/** The options that belong to the group instead of a node. */
import { defineFeature } from '../api/feature.ts'
import { GroupSettings, type GroupSettingsDeps } from './group-settings.ts'
import { SettingsTable } from '../metadata/settings-table.ts'

export const settingsFeature = defineFeature({
  directory: 'foundation/settings',
  tables: () => ({ settingsTable: new SettingsTable() }),
  services: (deps: GroupSettingsDeps) => ({ groupSettings: deps.listen(new GroupSettings(deps)) }),
})
