version: 2
updates:
  - package-ecosystem: npm
    directory: /
    schedule:
      interval: weekly
    groups:
      # One pull request, because vitest and its coverage provider must have the same version.
      development:
        dependency-type: development
    ignore:
      # The types must match the required Node.js version.
      - dependency-name: "@types/node"
        update-types: [version-update:semver-major]
  - package-ecosystem: npm
    directory: /docs
    schedule:
      interval: monthly
    ignore:
      # TypeDoc supports TypeScript 6 at most.
      - dependency-name: typescript
        update-types: [version-update:semver-major]
  - package-ecosystem: github-actions
    directories: [/, /.github/actions/setup]
    schedule:
      interval: monthly
