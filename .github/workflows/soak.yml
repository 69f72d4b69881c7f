# Never run: this workflow has only been checked with actionlint.
name: soak
on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:
permissions:
  contents: write # the next night continues from the committed results
concurrency: soak
jobs:
  soak:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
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
      - uses: mamba-org/setup-micromamba@v2
      - run: sudo -E env "PATH=$PATH" make soak FOR=4h
        timeout-minutes: 340
      - name: Return what root wrote to the runner
        if: always()
        run: sudo chown -R "$USER" . "$(go env GOCACHE)" "$(go env GOMODCACHE)"
      - name: Commit the results
        if: always()
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          git diff --quiet tests/soak/status.tsv && exit
          gh auth setup-git
          git config user.name "github-actions[bot]"
          git config user.email "41898282+github-actions[bot]@users.noreply.github.com"
          git commit -m "tests/soak: record results" tests/soak/status.tsv
          git pull --rebase origin "$GITHUB_REF"
          git push origin "HEAD:$GITHUB_REF"
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: logs
          path: |
            out/soak/logs
            out/lab-logs
