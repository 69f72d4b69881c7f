package repository_test

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/atollhq/atoll/pkg/backup/sitebackup/repository"
)

// PostgreSQL runs on ext4 in a file, which is backed up while the database is open. The test prints what each backup
// costs, beside what the same changes would cost in compressed chunks of 1 MiB, and starts the database from the last one.
func TestPostgreSQL(t *testing.T) {
	programs, _ := filepath.Glob("/usr/lib/postgresql/*/bin") // the pattern is valid
	if os.Getenv("ATOLL_SOAK") == "" || os.Geteuid() != 0 || len(programs) == 0 {
		t.Skip("needs root, PostgreSQL and ATOLL_SOAK")
	}
	f := newFixture(t)
	dir, err := os.MkdirTemp("", "atoll-backup-") // the user postgres cannot enter t.TempDir
	f.must(err)
	f.must(os.Chmod(dir, 0o755))
	shell := func(script string) *exec.Cmd {
		command := exec.Command("sh", "-ec", `pg() { setpriv --reuid postgres --regid postgres --clear-groups "$@"; }; `+script)
		command.Dir = dir
		command.Env = []string{"PATH=" + programs[0] + ":/usr/sbin:/usr/bin:/sbin:/bin", "PGDATA=mnt/db", "PGHOST=" + dir + "/mnt"}
		return command
	}
	run := func(script string) string {
		t.Helper()
		out, err := shell(script).CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", script, err, out)
		}
		return strings.TrimSpace(string(out))
	}
	const (
		start = `pg pg_ctl start -s -l mnt/log -o "-k $PGHOST -h ''"`
		stop  = `pg pg_ctl stop -s -m immediate; umount mnt`
		sales = `pg psql -Atc 'select count(*), sum(delta), (select sum(abalance) from pgbench_accounts) from pgbench_history'`
		size  = 512 << 20
	)
	t.Cleanup(func() {
		_ = shell("set +e; fsfreeze -u mnt; " + stop).Run() // whatever of it is still needed
		f.must(os.RemoveAll(dir))
	})
	run(fmt.Sprintf("truncate -s %d disk restored; mkfs.ext4 -q -b 4096 disk; mkdir mnt; mount -o loop disk mnt; chown postgres mnt", size))
	run("pg initdb --no-sync; " + start)
	disk, err := os.Open(filepath.Join(dir, "disk"))
	f.must(err)
	defer func() { f.must(disk.Close()) }()

	var newest repository.Backup
	chunks := map[int64]uint64{}
	for _, step := range []struct{ name, script string }{
		{"pgbench scale 5", "pg pgbench -q -i -s 5; pg psql -qc checkpoint"},
		{"nothing", "true"},
		{"10 transactions", "pg pgbench -n -t 10; pg psql -qc checkpoint"},
		{"1000 transactions", "pg pgbench -n -t 1000; pg psql -qc checkpoint"},
		{"100 transactions, no checkpoint", "pg pgbench -n -t 100"},
	} {
		run(step.script + "; fsfreeze -f mnt")
		newest = f.save(repository.FileView(disk, size))
		t.Logf("%-32s %6d KiB of data, uploads %6d KiB in %d objects; in chunks of 1 MiB %6d KiB",
			step.name, newest.Volumes[0].DataBytes>>10, f.dest.up>>10, f.dest.puts, changedChunks(f, disk, size, chunks)>>10)
		run("fsfreeze -u mnt")
	}
	want := run(sales)
	run(stop)
	restored, err := os.OpenFile(filepath.Join(dir, "restored"), os.O_WRONLY, 0)
	f.must(err)
	f.must(f.repo.Restore(t.Context(), newest.Volumes[0].Content, restored))
	f.must(restored.Close())
	// The lock files name the old server's PID, which exists until init has reaped it.
	run("e2fsck -fn restored; mount -o loop restored mnt; rm mnt/db/postmaster.pid mnt/.s.PGSQL.*.lock")
	run(start + " || { cat mnt/log; false; }")
	if got := run(sales); got != want || !strings.HasPrefix(got, "1110|") {
		t.Errorf("the restored database has %s, and the original had %s", got, want)
	}
}

// changedChunks returns the compressed size of the chunks that differ from the last call's.
func changedChunks(f *fixture, disk *os.File, size int64, sums map[int64]uint64) (total int) {
	compressor, err := zstd.NewWriter(nil)
	f.must(err)
	chunk, zeros := make([]byte, 1<<20), make([]byte, 1<<20)
	for offset := int64(0); offset < size; offset += int64(len(chunk)) {
		_, err := disk.ReadAt(chunk, offset)
		f.must(err)
		if sum := repository.Checksum(chunk); sum != sums[offset] && !bytes.Equal(chunk, zeros) {
			sums[offset] = sum
			total += len(compressor.EncodeAll(chunk, nil))
		}
	}
	return total
}
