name: Soak

on:
  schedule:
    - cron: '17 2 * * *'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  soak:
    name: ${{ matrix.name }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - name: long tests
            run: npm run test:soaks
          - name: new seeds
            run: npm run soak -- --minutes 30
          # These ranges of seeds have features of their own: see docs/internals/testing.md.
          - name: quiescence and quorums
            run: |
              for billions in 2 3 4; do
                for kind in core core-repair cluster; do
                  npm run soak -- --minutes 3 --kind "$kind" --from $((billions * 1000000000 + $(date +%s) % 200000000))
                done
              done
          - name: all pairs
            run: npm run soak -- --kind pairs
          - name: guards of the core
            run: npm run mutate
          - name: real processes
            run: npm run chaos
          - name: example apps
            run: npm run test:apps
          # Shared runners are too noisy for a threshold, so the figures are only recorded.
          - name: benchmarks
            run: |
              for name in throughput failover recovery idle; do
                npm run bench -- "$name"
              done
    runs-on: ubuntu-latest
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version-file: .nvmrc
      - run: sudo apt-get update && sudo apt-get install -y --no-install-recommends redis-server
      - run: npm ci
      - run: ${{ matrix.run }}
