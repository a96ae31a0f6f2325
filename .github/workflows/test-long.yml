name: Long tests
on:
  schedule:
    - cron: "17 2 * * 6"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  test-long:
    uses: ./.github/workflows/debian.yml
    with: { command: make test-long, minutes: 360, conda: true }
