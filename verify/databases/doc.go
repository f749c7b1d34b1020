// Package databases takes the recipes of docs/databases.md through faults of a real PostgreSQL
// server. The page quotes schema.sql and the files whose names begin with "recipe".
//
// The tests with a frozen primary, and with a synchronous standby that is cut off, need a flag:
//
//	go -C verify test ./databases -long
package databases
