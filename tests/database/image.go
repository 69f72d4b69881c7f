// Package database runs PostgreSQL and SQLite in a pod, and checks from outside that they keep what they acknowledge.
//
// The image is made from the Debian packages that scripts/deps installs. The volume scenarios and the volume benchmark
// share it.
package database

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/tests/images"
)

// Image is the name of the image. Its entrypoint is a shell.
const Image = "registry.atoll.test/database:1"

// ErrNotInstalled is returned by BuildImage.
var ErrNotInstalled = errors.New("needs the packages postgresql, sqlite3 and busybox-static: run scripts/deps test")

// startPostgres renames a new cluster into place, so that a power cut during initdb leaves none. Its arguments go to
// the server.
const startPostgres = `#!/bin/sh -e
if [ ! -d /data/pg ]; then
	rm -rf /data/new
	initdb --data-checksums --auth trust --username postgres --no-sync --no-instructions /data/new
	echo 'host all all all trust' >>/data/new/pg_hba.conf
	sync -f /data && mv /data/new /data/pg && sync -f /data
fi
chmod 700 /data/pg
exec postgres -D /data/pg -k /tmp -c listen_addresses='*' -c jit=off -c shared_buffers=32MB -c dynamic_shared_memory_type=sysv \
	-c recovery_init_sync_method=syncfs "$@"
`

// startSQLite gives every connection a sqlite3 shell of its own.
const startSQLite = `#!/bin/sh
trap exit INT
nc -ll -p 5433 -e /bin/sqlite-session &
wait
`

const sqliteSession = "#!/bin/sh\nexec sqlite3 -batch -bail 2>&1\n"

// BuildImage writes the image's archive into dir and returns its path. Errors: ErrNotInstalled.
func BuildImage(ctx context.Context, dir string) (string, error) {
	root, err := collect(ctx)
	if err != nil {
		return "", fmt.Errorf("build the database image: %w", err)
	}
	var archive bytes.Buffer
	// Docker's postgres has this signal too. After SIGTERM the server would wait for its clients.
	if err := root.Pack(&archive, images.Image{Ref: Image, User: "1000:1000", StopSignal: "SIGINT"}); err != nil {
		return "", err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	path := filepath.Join(dir, "database.tar")
	_, err = atomicfile.WriteIfChanged(path, archive.Bytes(), 0o644)
	return path, err
}

// WithClients returns the files of an image that stands in for Docker's postgres: with psql, pg_ctl, pg_isready and the user 999.
// Errors: ErrNotInstalled.
func WithClients(ctx context.Context) (images.Root, error) {
	root, err := collect(ctx, "psql", "pg_ctl", "pg_isready")
	if err != nil {
		return nil, err
	}
	root["/etc/passwd"] = []byte("postgres:x:999:999::/tmp:/bin/sh\n")
	return root, nil
}

func collect(ctx context.Context, clients ...string) (images.Root, error) {
	const sqlite = "/usr/bin/sqlite3"
	servers, _ := filepath.Glob("/usr/lib/postgresql/*/bin/postgres")
	// Debian's static busybox runs its applets from the shell without links.
	shell, shellErr := os.ReadFile("/bin/busybox")
	if _, err := os.Stat(sqlite); err != nil || shellErr != nil || len(servers) == 0 {
		return nil, ErrNotInstalled
	}
	home := strings.TrimSuffix(servers[len(servers)-1], "/bin/postgres")
	root := images.Root{
		"/bin/sh":                     shell,
		"/bin/start-postgres":         []byte(startPostgres),
		"/bin/start-sqlite":           []byte(startSQLite),
		"/bin/sqlite-session":         []byte(sqliteSession),
		"/etc/passwd":                 []byte("root:x:0:0:root:/:/bin/sh\npostgres:x:1000:1000::/tmp:/bin/sh\n"),
		"/usr/share/zoneinfo/nothing": nil, // PostgreSQL wants the directory, and knows GMT without it
	}
	binaries := []string{sqlite, home + "/lib/plpgsql.so", home + "/lib/dict_snowball.so", home + "/lib/amcheck.so"}
	for _, name := range append([]string{"postgres", "initdb", "pgbench"}, clients...) {
		binaries = append(binaries, home+"/bin/"+name)
	}
	// PostgreSQL finds its other files relative to the real path of its binaries.
	for _, binary := range binaries {
		if strings.Contains(binary, "/bin/") {
			root["/bin/"+filepath.Base(binary)] = []byte("#!/bin/sh\nexec " + binary + ` "$@"` + "\n")
		}
	}
	if err := root.AddLinked(ctx, binaries...); err != nil {
		return nil, err
	}
	share := "/usr/share/postgresql/" + filepath.Base(home)
	for _, pattern := range []string{"*.*", "timezonesets/*", "tsearch_data/*.stop", "extension/plpgsql*", "extension/amcheck*"} {
		files, _ := filepath.Glob(filepath.Join(share, pattern))
		if err := root.Add(files...); err != nil {
			return nil, err
		}
	}
	return root, nil
}
