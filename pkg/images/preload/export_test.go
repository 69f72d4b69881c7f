package preload

import "time"

// SetPatience has pods wait for another time than patience.
func (l *Loader) SetPatience(d time.Duration) { l.patience = d }
