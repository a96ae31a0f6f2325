-- Writes mysql.binlog on a server with binlog_row_metadata=FULL.
CREATE DATABASE r CHARACTER SET utf8mb4;
USE r;
FLUSH BINARY LOGS;
SET time_zone = '+00:00', gtid_next = 'aaaaaaaa-bbbb-cccc-dddd-eeeeeeeeffff:recorded:300';
CREATE TABLE t (id MEDIUMINT PRIMARY KEY, u INT UNSIGNED, d DECIMAL(12,3), f FLOAT, b BIT(9), y YEAR, day DATE, t TIME(2),
    dt DATETIME(4), ts TIMESTAMP(3), c CHAR(3) CHARSET latin1, x TEXT, e ENUM('a','é'), s SET('a','b'), g POINT, v VECTOR(2));
SET gtid_next = AUTOMATIC;
INSERT INTO t VALUES (-1, 4000000000, -1.5, 0.25, 258, 0, '1970-01-11', '-00:00:01.01', '1970-01-01 00:00:01.0001',
    '2024-02-29 10:34:05.12', 'é', '😀', 'é', 'a,b', POINT(1, 2), TO_VECTOR('[1,2]'));
CREATE TABLE j (id INT PRIMARY KEY, j JSON);
INSERT INTO j VALUES (1, JSON_OBJECT('a b', JSON_ARRAY(1, 70000, 2.5e0, 1.50, NULL), 'd', DATE '2020-01-02', 'k', 'some text'));
SET binlog_row_value_options = PARTIAL_JSON;
UPDATE j SET j = JSON_REMOVE(JSON_SET(j, '$.k', 'new', '$."a b"[last]', TRUE), '$."a b"[0]');
SET binlog_transaction_compression = ON;
BEGIN;
UPDATE j SET j = JSON_SET(j, '$."a b"[9]', 7);
DELETE FROM j;
COMMIT;
SET binlog_transaction_compression = OFF;
XA START 'x';
INSERT INTO j VALUES (2, '[]');
XA END 'x';
XA PREPARE 'x';
XA COMMIT 'x';
RENAME TABLE j TO k;
FLUSH BINARY LOGS;
