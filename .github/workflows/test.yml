name: Test
on:
  push:
    branches: [main]
  pull_request:
permissions:
  contents: read
jobs:
  test:
    uses: ./.github/workflows/debian.yml
    with: { command: .ci/run, minutes: 90 }
  # Debian has no package of MySQL, so `make test` uses MariaDB.
  mysql:
    uses: ./.github/workflows/debian.yml
    with: { command: make test-long-mysql, minutes: 90, conda: true }
