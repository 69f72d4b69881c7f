package copytree

// CopyAfter is Copy with another time for which an entry must have been quiet.
var CopyAfter = copyTree
