package fleet_test

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atollhq/atoll/tests/database"
	"github.com/atollhq/atoll/tests/images"
)

// The scripts stand in for those of Docker's official images, as far as the charts use them. Like those, they set up
// a new database if they find none.
const (
	postgresEntrypoint = `#!/bin/sh -e
mkdir -p "$PGDATA"
chmod 700 "$PGDATA" || :
if [ ! -s "$PGDATA/PG_VERSION" ]; then
	echo "$POSTGRES_PASSWORD" >/tmp/password
	initdb --username postgres --pwfile /tmp/password --no-instructions
	echo 'host all all all scram-sha-256' >>"$PGDATA/pg_hba.conf"
	sync "$PGDATA/pg_hba.conf"
fi
exec postgres -k /tmp -c listen_addresses='*' -c jit=off
`
	mariadbEntrypoint = `#!/bin/sh -e
: >/tmp/first.sql
if [ ! -d /var/lib/mysql/mysql ]; then
	sh /usr/bin/mariadb-install-db --basedir=/usr --datadir=/var/lib/mysql --auth-root-authentication-method=normal \
		--skip-test-db --cross-bootstrap
	cat >/tmp/first.sql <<-END
		CREATE USER root@'%' IDENTIFIED BY '$MARIADB_ROOT_PASSWORD';
		GRANT ALL ON *.* TO root@'%';
		CREATE DATABASE $MARIADB_DATABASE;
	END
fi
exec /usr/sbin/mariadbd --datadir=/var/lib/mysql --socket=/tmp/socket --skip-name-resolve --init-file=/tmp/first.sql
`
	mariadbHealthcheck = "#!/bin/sh\nexec /usr/bin/mariadb-admin --socket=/tmp/socket --user=root status\n"
)

func postgresChartImage(t *testing.T) images.Root {
	root, err := database.WithClients(t.Context())
	noError(t, err)
	root["/bin/entrypoint"] = []byte(postgresEntrypoint)
	return root
}

func redisChartImage(t *testing.T) images.Root {
	root := unpackedImage(t, "/usr/bin/redis-server", "/usr/bin/redis-cli", "/usr/bin/getent")
	for _, name := range []string{"redis-server", "redis-cli", "getent"} {
		root["/bin/"+name] = root["/usr/bin/"+name]
		delete(root, "/usr/bin/"+name)
	}
	return root
}

func mariadbChartImage(t *testing.T) images.Root {
	root := unpackedImage(t, "/usr/sbin/mariadbd", "/usr/bin/mariadb-admin", "/usr/bin/my_print_defaults")
	noError(t, root.AddLinked(t.Context(), "/bin/bash"))
	dir := os.Getenv("ATOLL_CHART_SERVERS")
	for _, pattern := range []string{"/usr/bin/mariadb-install-db", "/usr/share/m*/*.sql", "/usr/share/m*/english/*"} {
		paths, err := filepath.Glob(dir + pattern)
		noError(t, err)
		for _, path := range paths {
			root[strings.TrimPrefix(path, dir)], err = os.ReadFile(path)
			noError(t, err)
		}
	}
	root["/bin/entrypoint"], root["/bin/healthcheck.sh"] = []byte(mariadbEntrypoint), []byte(mariadbHealthcheck)
	return root
}

// unpackedImage has busybox, and programs of the packages that scripts/peers has unpacked, or else of this machine.
func unpackedImage(t *testing.T, programs ...string) images.Root {
	dir := os.Getenv("ATOLL_CHART_SERVERS")
	libraries, err := images.LibraryPath(dir)
	noError(t, err)
	shell, err := os.ReadFile("/bin/busybox")
	noError(t, err)
	root := images.Root{"/bin/sh": shell, "/etc/passwd": []byte("server:x:999:999::/tmp:/bin/sh\n")}
	for _, program := range programs {
		if _, err := os.Stat(dir + program); err != nil {
			noError(t, root.AddLinked(t.Context(), program))
			continue
		}
		noError(t, root.AddUnpacked(t.Context(), dir, program, libraries))
	}
	return root
}

// packChartImage returns the path of an archive.
func packChartImage(t *testing.T, name string, root images.Root) string {
	image := images.Image{Ref: name + ":1"}
	if root["/bin/entrypoint"] != nil {
		image.Entrypoint = "/bin/entrypoint"
	}
	var archive bytes.Buffer
	noError(t, root.Pack(&archive, image))
	return write(t, archive.String())
}
