-- The table that outbox.json captures, and one transaction that changes the application's data and publishes an event.
CREATE TABLE outbox (
    id uuid PRIMARY KEY DEFAULT gen_random_uuid(),
    aggregatetype text NOT NULL, -- chooses the topic
    aggregateid text NOT NULL, -- becomes the key
    type text NOT NULL,
    payload jsonb
);
CREATE TABLE shipments (id int PRIMARY KEY, carrier text NOT NULL);

BEGIN;
INSERT INTO shipments VALUES (17, 'DHL');
INSERT INTO outbox (aggregatetype, aggregateid, type, payload) VALUES ('shipment', '17', 'Dispatched', '{"carrier": "DHL"}');
COMMIT;
