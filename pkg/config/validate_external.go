package config

import (
	"reflect"
	"strings"
)

// externalDatastoreWarnings names the snapshot settings of a server that takes no snapshots. They are not refused,
// because released versions started with them.
func (c Config) externalDatastoreWarnings() []string {
	if c.Role != Server || c.DatastoreEndpoint.IsEmpty() || c.DisableSnapshots {
		return nil
	}
	var names []string
	given, defaults := reflect.ValueOf(c), reflect.ValueOf(Default())
	for i := range given.NumField() {
		tag, value := given.Type().Field(i).Tag, given.Field(i)
		if tag.Get("group") != "snapshots" || (value.Kind() == reflect.Slice && value.Len() == 0) {
			continue
		}
		if !reflect.DeepEqual(value.Interface(), defaults.Field(i).Interface()) {
			name, _, _ := strings.Cut(tag.Get("name"), ",")
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	return []string{"no snapshots are taken of an external datastore: back it up with its own tools, and remove " + strings.Join(names, ", ")}
}
