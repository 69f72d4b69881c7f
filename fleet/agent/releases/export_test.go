package releases

// StoredRecord is for a test that also needs activator, which imports this package.
var StoredRecord = storedRecord
