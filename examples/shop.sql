-- The sample table of the examples, for a database named shop in PostgreSQL, MySQL or MariaDB.
CREATE TABLE orders (
    id int PRIMARY KEY,
    item varchar(100) NOT NULL,
    amount numeric(10, 2) NOT NULL,
    tax numeric(10, 2) NOT NULL,
    country varchar(2) NOT NULL,
    note varchar(100) DEFAULT 'none',
    changed timestamp NOT NULL DEFAULT CURRENT_TIMESTAMP
);

INSERT INTO orders (id, item, amount, tax, country, note) VALUES
    (1, 'tea', 3.50, 0.20, 'PT', NULL),
    (2, 'cake', 4.25, 0.25, 'DE', 'gift'),
    (3, 'samovar', 180.10, 28.75, 'DE', NULL);
