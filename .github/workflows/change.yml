# Never run: this workflow has only been checked with actionlint.
name: change
on:
  pull_request:
  push:
    branches: [main]
permissions:
  contents: read
concurrency:
  group: change-${{ github.ref }}
  cancel-in-progress: true
jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the scripts read earlier releases from the history
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache-dependency-path: "**/go.sum"
      - uses: actions/setup-node@v6
        with:
          node-version-file: scripts/tools/package.json
      - run: sudo -E env "PATH=$PATH" .ci/run
      - name: Return what root wrote to the runner
        if: always()
        run: sudo chown -R "$USER" . "$(go env GOCACHE)" "$(go env GOMODCACHE)"
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: logs
          path: |
            out/test*.json
            out/lab-logs
