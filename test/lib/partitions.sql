-- Partitions the large tables of the schema `quorate` by a hash of the id, at the moment at which a
-- member creates them (test_postgres.erl).
SET client_min_messages = warning;

CREATE OR REPLACE FUNCTION public.partition_tables() RETURNS event_trigger LANGUAGE plpgsql AS $$
DECLARE
    t text;
BEGIN
    FOR t IN SELECT relname FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
             WHERE nspname = 'quorate' AND relkind = 'r'
             AND relname IN ('states', 'patches', 'evicted') LOOP
        EXECUTE format('ALTER TABLE quorate.%I RENAME TO plain', t);
        EXECUTE format('CREATE TABLE quorate.%I (LIKE quorate.plain INCLUDING ALL)'
                       ' PARTITION BY HASH (id)', t);
        DROP TABLE quorate.plain;
        FOR i IN 0 .. 3 LOOP
            EXECUTE format('CREATE TABLE quorate.%I PARTITION OF quorate.%I'
                           ' FOR VALUES WITH (MODULUS 4, REMAINDER %s)', t || '_' || i, t, i);
        END LOOP;
    END LOOP;
END $$;

DROP EVENT TRIGGER IF EXISTS partition_tables;
CREATE EVENT TRIGGER partition_tables ON ddl_command_end WHEN TAG IN ('CREATE TABLE')
    EXECUTE FUNCTION public.partition_tables();
