// A guarded transaction in JDBC, on PostgreSQL. deploy/docs/guides/guards.md explains it.
//
// If your pool doesn't roll back when you close a connection, call db.rollback() after an error.
// Add socketTimeout=30, in seconds, to the URL, in case the database's host vanishes during a query.

import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.sql.Statement;
import javax.sql.DataSource;

class Save {
    // Returns false if the guard refuses the token as stale, and throws all other errors.
    static boolean save(DataSource source, long token) throws SQLException {
        try (Connection db = source.getConnection();
             Statement settings = db.createStatement();
             PreparedStatement guard = db.prepareStatement("CALL gavel_guard('billing', ?, evict_after => '1s')");
             PreparedStatement insert = db.prepareStatement("INSERT INTO charge (token) VALUES (?)")) {
            db.setAutoCommit(false);
            settings.execute("SET LOCAL idle_in_transaction_session_timeout = '5s'");
            guard.setLong(1, token);
            guard.execute();
            insert.setLong(1, token);
            insert.executeUpdate();
            db.commit();
            return true;
        } catch (SQLException error) {
            if (String.valueOf(error.getMessage()).contains("stale fencing token")) {
                return false;
            }
            throw error;
        }
    }
}
