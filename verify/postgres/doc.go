// Package postgres tests package retry with the clients pgx and sqlx and a real PostgreSQL server.
package postgres
