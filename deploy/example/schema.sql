-- Run this after the guard, sidecar/clients/guards/postgres.sql.
-- A real service would also have unique keys for charges and refunds. Without them, work done twice shows as two rows.
CREATE TABLE invoice AS SELECT generate_series(1, 10000) AS id;
CREATE TABLE charge (invoice int NOT NULL, token bigint NOT NULL);
CREATE TABLE refund (invoice int NOT NULL);
CREATE TABLE report (due timestamptz PRIMARY KEY, charges bigint NOT NULL);

-- These refuse any write outside a guarded transaction.
CREATE TRIGGER require_guard BEFORE INSERT OR UPDATE OR DELETE ON charge
    FOR EACH ROW EXECUTE FUNCTION gavel_require_guard();
CREATE TRIGGER require_guard BEFORE INSERT OR UPDATE OR DELETE ON refund
    FOR EACH ROW EXECUTE FUNCTION gavel_require_guard();
CREATE TRIGGER require_guard BEFORE INSERT OR UPDATE OR DELETE ON report
    FOR EACH ROW EXECUTE FUNCTION gavel_require_guard();
