package config

import "strings"

// bucketWarnings names the settings of a bucket that is not configured. They are not refused, because released versions
// started with them.
func (c Config) bucketWarnings() []string {
	if c.Role != Server || c.SnapshotS3 != "" || !c.DatastoreEndpoint.IsEmpty() { // an external datastore has its own warning
		return nil
	}
	var names []string
	for _, s := range []struct {
		name string
		set  bool
	}{
		{"snapshot-s3-region", c.SnapshotS3Region != Default().SnapshotS3Region},
		{"snapshot-s3-credentials", c.SnapshotS3Keys != ""},
		{"snapshot-s3-ca-file", c.SnapshotS3CAFile != ""},
		{"snapshot-s3-virtual-host", c.SnapshotS3VirtualHost},
	} {
		if s.set {
			names = append(names, s.name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	return []string{"no snapshot is copied to a bucket: set snapshot-s3, or remove " + strings.Join(names, ", ")}
}
