-- Writes mariadb.binlog on a server with binlog_format=ROW and binlog_row_metadata=FULL.
CREATE DATABASE r CHARACTER SET utf8mb4;
USE r;
FLUSH BINARY LOGS;
CREATE TABLE t (id TINYINT UNSIGNED PRIMARY KEY, g POINT, c VARCHAR(200) CHARSET sjis COMPRESSED, b BINARY(2), d DECIMAL(40,1));
SET column_compression_threshold = 10;
INSERT INTO t VALUES (200, NULL, REPEAT('表', 20), 'a', -0.5);
SET GLOBAL log_bin_compress = ON, GLOBAL log_bin_compress_min_len = 10;
UPDATE t SET c = 'short';
ALTER TABLE t DROP g, DROP b, DROP d;
SET GLOBAL log_bin_compress = OFF;
XA START 'x';
DELETE FROM t;
XA END 'x';
XA PREPARE 'x';
XA ROLLBACK 'x';
FLUSH BINARY LOGS;
