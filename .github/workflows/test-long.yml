name: Long tests
on:
  schedule:
    - cron: "17 2 * * 6"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  test-long:
    strategy:
      fail-fast: false
      matrix:
        part: [api, seeds, rust, mysql, s3, foreign, soak, placements, platforms]
    uses: ./.github/workflows/debian.yml
    with: { command: "make test-long-${{ matrix.part }}", minutes: 360, conda: true }
  test-slow:
    uses: ./.github/workflows/debian.yml
    with: { command: make test-slow, minutes: 360, conda: true }
