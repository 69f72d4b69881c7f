package enrol

import (
	"errors"
	"fmt"
	"os"
)

// ReadIdentity reads the file that a Keeper maintains, for a server whose datastore does not run.
func ReadIdentity(file, hub string) (Identity, error) {
	data, err := os.ReadFile(file)
	if err != nil {
		return Identity{}, fmt.Errorf("read the identity of this site: %w", err)
	}
	id, err := parseIdentity(data)
	if err == nil && (!id.Enrolled() || !id.belongsTo(hub)) {
		err = errors.New("this site has not enrolled at the hub yet")
	}
	return id, err
}
